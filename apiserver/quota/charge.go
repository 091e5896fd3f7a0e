package quota

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/podresources"
)

// Total is what objects of a kind in one namespace count for in a quota, for the resources that it has.
func Total[T kind.Instance](q *corev1.ResourceQuota, k *kind.Kind, objects []T, now time.Time) corev1.ResourceList {
	sum := corev1.ResourceList{}
	for _, obj := range objects {
		if Covers(q, obj) {
			podresources.Add(sum, masked(Usage(k, obj, now), q.Spec.Hard))
		}
	}
	return sum
}

// Charge answers the quota's status after obj was written over old, which is nil for a new object. Nil means that nothing of it changes. An
// error says, in upstream's words, why the quota does not allow it. Less use than before is for the controller to find.
// As in Kubernetes, the limits are those of the quota's status, so a quota without a status allows everything.
func Charge(q *corev1.ResourceQuota, k *kind.Kind, obj, old kind.Instance, now time.Time) (*corev1.ResourceQuotaStatus, error) {
	if !Covers(q, obj) {
		return nil, nil
	}
	if pod, ok := obj.(*corev1.Pod); ok && (old == nil || !Covers(q, old)) {
		if missing := unsaid(pod, q.Status.Hard); missing != "" {
			return nil, fmt.Errorf("failed quota: %s: must specify %s", q.Name, missing)
		}
	}
	more := masked(Usage(k, obj, now), q.Status.Hard)
	unrelated := func(name corev1.ResourceName) bool { _, ok := more[name]; return !ok && !mayUse(obj, name) }
	for name := range q.Status.Hard {
		if _, ok := q.Status.Used[name]; !ok && !unrelated(name) {
			related := slices.DeleteFunc(slices.Sorted(maps.Keys(q.Status.Hard)), unrelated)
			return nil, fmt.Errorf("status unknown for quota: %s, resources: %s", q.Name, joined(related))
		}
	}
	if len(more) == 0 {
		return nil, nil
	}
	if old != nil && Covers(q, old) {
		for name, was := range Usage(k, old, now) {
			if q, ok := more[name]; ok {
				q.Sub(was)
				more[name] = q
			}
		}
	}
	maps.DeleteFunc(more, func(name corev1.ResourceName, _ resource.Quantity) bool { q := more[name]; return q.Sign() <= 0 })
	if len(more) == 0 {
		return nil, nil
	}
	out := q.Status.DeepCopy()
	podresources.Add(out.Used, more)
	var over []corev1.ResourceName
	for _, name := range slices.Sorted(maps.Keys(more)) {
		if used := out.Used[name]; used.Cmp(out.Hard[name]) > 0 {
			over = append(over, name)
		}
	}
	if len(over) > 0 && !reportsUsage(obj, old) {
		return nil, fmt.Errorf("exceeded quota: %s, requested: %s, used: %s, limited: %s", q.Name, amounts(over, more), amounts(over, q.Status.Used), amounts(over, q.Status.Hard))
	}
	return out, nil
}

// reportsUsage reports whether a write changes the status of a claim. That storage is in use already, so it is charged even beyond the limit.
func reportsUsage(obj, old kind.Instance) bool {
	now, ok := obj.(*corev1.PersistentVolumeClaim)
	before, was := old.(*corev1.PersistentVolumeClaim)
	return ok && was && !equality.Semantic.DeepEqual(now.Status, before.Status)
}

// masked is what a list has of the resources of another.
func masked(list, by corev1.ResourceList) corev1.ResourceList {
	maps.DeleteFunc(list, func(name corev1.ResourceName, _ resource.Quantity) bool { _, ok := by[name]; return !ok })
	return list
}

// unsaid lists the CPU and memory that a quota counts and that containers of a pod don't mention.
func unsaid(p *corev1.Pod, hard corev1.ResourceList) string {
	if own := p.Spec.Resources; own != nil && (len(own.Requests) > 0 || len(own.Limits) > 0) {
		return ""
	}
	var out []string
	for _, name := range []corev1.ResourceName{
		corev1.ResourceCPU, corev1.ResourceLimitsCPU, corev1.ResourceLimitsMemory, corev1.ResourceMemory, corev1.ResourceRequestsCPU, corev1.ResourceRequestsMemory,
	} {
		if _, ok := hard[name]; !ok {
			continue
		}
		var silent []string
		for _, list := range [][]corev1.Container{p.Spec.Containers, p.Spec.InitContainers} {
			for _, c := range list {
				said := corev1.ResourceList{}
				podUsage(said, c.Resources.Requests, c.Resources.Limits)
				if _, ok := said[name]; !ok {
					silent = append(silent, c.Name)
				}
			}
		}
		if len(silent) > 0 {
			slices.Sort(silent)
			out = append(out, string(name)+" for: "+strings.Join(silent, ","))
		}
	}
	return strings.Join(out, "; ")
}

func amounts(names []corev1.ResourceName, list corev1.ResourceList) string {
	parts := make([]string, len(names))
	for i, name := range names {
		q := list[name]
		parts[i] = string(name) + "=" + q.String()
	}
	return strings.Join(parts, ",")
}

func joined(names []corev1.ResourceName) string {
	parts := make([]string, len(names))
	for i, name := range names {
		parts[i] = string(name)
	}
	return strings.Join(parts, ",")
}
