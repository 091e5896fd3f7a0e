package resourcequota

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/workload/unitquota"
)

// requests returns nil unless k is a kind of units.
func (r *reconciler) requests(k *kind.Kind) func(kind.Instance) corev1.ResourceList {
	if r.units == nil {
		return nil
	}
	return r.units.Requests(k)
}

// frees selects the changes that may lower the usage. The API server has already charged for increases.
func (r *reconciler) frees(k *kind.Kind) controller.Predicate {
	requests := r.requests(k)
	return func(old, now kind.Instance) bool {
		if now == nil {
			return true
		}
		return requests != nil && old != nil && len(r.of(now)) > 0 && !equality.Semantic.DeepEqual(requests(old), requests(now))
	}
}

// withRequests returns the objects of a kind as package quota counts them.
func (r *reconciler) withRequests(k *kind.Kind, objects []kind.Instance) []kind.Instance {
	requests := r.requests(k)
	if requests == nil {
		return objects
	}
	units := make([]kind.Instance, len(objects))
	for i, obj := range objects {
		units[i] = &unitquota.Unit{Instance: obj, Requests: requests(obj)}
	}
	return units
}
