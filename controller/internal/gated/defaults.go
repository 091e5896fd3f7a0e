package gated

import (
	"slices"
	"strings"

	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/featuregates"
)

// workloadGate guards PodGroups, Workloads and the pod field schedulingGroup.
const workloadGate = "GenericWorkload"

// Unserved reports whether a built-in resource is one that Kubernetes does not serve by default.
func Unserved(r schema.GroupVersionResource) bool {
	return r.Group == "scheduling.k8s.io" && (r.Resource == "podgroups" || r.Resource == "workloads")
}

// Defaults returns the kinds without the fields that they serve although Kubernetes' default gates drop them. It is a much cheaper
// equivalent of [Kinds] with those gates.
func Defaults(kinds []*kind.Kind) []*kind.Kind {
	all := disabled()
	devices := slices.Clone(all[workloadGate])
	for _, g := range featuregates.All() {
		if !g.Default && strings.HasPrefix(g.Name, "DRA") {
			devices = append(devices, all[g.Name]...)
		}
	}

	out := slices.Clone(kinds)
	for i, k := range kinds {
		switch {
		case !k.Protobuf():
		case k.Group == resourcev1.GroupName:
			out[i] = wrap(k, devices)
		default:
			out[i] = wrap(k, all[workloadGate])
		}
	}
	return out
}
