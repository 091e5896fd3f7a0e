package gated

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"

	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/kubernetes/featuregates"
)

// workloadGate guards PodGroups, Workloads and the pod field schedulingGroup.
const workloadGate = "GenericWorkload"

// Unserved reports whether a built-in resource is one that Kubernetes does not serve by default.
func Unserved(r schema.GroupVersionResource) bool {
	return r.Group == "scheduling.k8s.io" && (r.Resource == "podgroups" || r.Resource == "workloads")
}

// extraRules returns, by gate, the rules that turn off what a built-in kind serves although the gate is off by default.
// Each drop rule clears fields of the struct that it is given, and changes nothing below it.
func extraRules(k *kind.Kind) map[string][]rule {
	if !k.Protobuf() {
		return nil
	}
	all := disabled()
	out := map[string][]rule{workloadGate: all[workloadGate]}
	if k.Group == resourcev1.GroupName {
		for _, g := range featuregates.All() {
			if !g.Default && strings.HasPrefix(g.Name, "DRA") {
				out[g.Name] = all[g.Name]
			}
		}
	}
	return out
}

// Defaults returns the kinds without the fields that Kubernetes' default gates drop. It is a much cheaper equivalent of
// [Kinds] with those gates.
func Defaults(kinds []*kind.Kind) []*kind.Kind {
	out := make([]*kind.Kind, len(kinds))
	for i, k := range kinds {
		var all []rule
		for _, rules := range extraRules(k) {
			all = append(all, rules...)
		}
		out[i] = wrap(k, all)
	}
	return out
}

// Notices returns a plugin that rejects nothing. It calls report the first time that a write depends on each gate that is off by default.
func Notices(report func(text string)) admission.Plugin {
	var users sync.Map    // func(kind.Instance) []string, by *kind.Kind
	var reported sync.Map // by gate
	return admission.Plugin{Name: "FeatureGates", Validate: func(_ context.Context, r *admission.Request) error {
		if reflect.TypeOf(r.Object) != r.Kind.GoType() { // a delete, or a subresource of another kind
			return nil
		}
		used, ok := users.Load(r.Kind)
		if !ok {
			used, _ = users.LoadOrStore(r.Kind, gatesUsed(r.Kind))
		}
		for _, gate := range used.(func(kind.Instance) []string)(r.Object) {
			if _, again := reported.LoadOrStore(gate, true); !again {
				report(fmt.Sprintf("%s %q needs the feature gate %s, which Kubernetes has off by default", r.Kind.Name, r.Object.GetName(), gate))
			}
		}
		return nil
	}}
}

// gatesUsed returns a function that lists the gates that are off by default and that an object of the kind needs.
func gatesUsed(k *kind.Kind) func(kind.Instance) []string {
	if Unserved(k.GroupVersionResource()) {
		return func(kind.Instance) []string { return []string{workloadGate} }
	}
	byGate := map[string]rules{}
	for gate, all := range extraRules(k) {
		byGate[gate] = rulesFor(k, slices.DeleteFunc(all, func(r rule) bool { return r.drop == nil }))
	}
	return func(obj kind.Instance) (gates []string) {
		for gate, rs := range byGate {
			for _, r := range rs {
				r.walk(reflect.ValueOf(obj), nil, func(v any, _ *field.Path) {
					dropped := reflect.New(r.of)
					dropped.Elem().Set(reflect.ValueOf(v).Elem())
					if r.drop(dropped.Interface()); !reflect.DeepEqual(dropped.Interface(), v) {
						gates = append(gates, gate)
					}
				})
			}
		}
		slices.Sort(gates)
		return gates
	}
}
