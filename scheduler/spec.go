package scheduler

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// UnitSpec describes a unit to a [Plan], which copies its maps. Only Name is required.
type UnitSpec struct {
	// Name is any string that is unique among the plan's units.
	Name string

	// Resources are held on the unit's target. They can have any name but "pods". "cpu" is in thousandths of a core, and "memory" in bytes.
	Resources map[string]int64

	// Selector has labels that the target must have.
	Selector map[string]string

	// Group names the set that the unit is a replica of. Units of one group prefer different targets, and different values of the label
	// topology.kubernetes.io/zone.
	Group string

	// Priority lets a unit that fits nowhere preempt units of lower priority.
	Priority int32

	// Labels and Value are for your plugins, which read Unit.Pod.Labels and [Unit.Value].
	Labels map[string]string
	Value  any
}

// TargetSpec describes a target to a [Plan], which copies its maps. Only Name is required.
type TargetSpec struct {
	// Name is any string.
	Name string

	// Resources is the capacity. The target has none of a resource that is not listed. "pods", if listed, limits the number of units.
	Resources map[string]int64

	// Labels are matched by UnitSpec.Selector, and plugins read them from Target.Node.Labels. kubernetes.io/hostname defaults to Name.
	Labels map[string]string

	// Unschedulable keeps new units away.
	Unschedulable bool

	// Value is for your plugins, which read [Target.Value].
	Value any
}

// Value returns UnitSpec.Value for a unit of a [Plan], and otherwise Object.
func (u *Unit) Value() any {
	if obj, ok := u.Object.(*specObject[UnitSpec]); ok {
		return obj.spec.Value
	}
	return u.Object
}

// Value returns TargetSpec.Value for a target of a [Plan], and otherwise Object.
func (t *Target) Value() any {
	if obj, ok := t.Object.(*specObject[TargetSpec]); ok {
		return obj.spec.Value
	}
	return t.Object
}

// specObject presents a spec as the API object that plugins expect.
type specObject[S any] struct {
	metav1.TypeMeta
	metav1.ObjectMeta
	spec S
}

func (u UnitSpec) object() (*specObject[UnitSpec], error) {
	if err := validateSpec(u.Name, u.Resources); err != nil {
		return nil, err
	}
	if _, ok := u.Resources[string(corev1.ResourcePods)]; ok {
		return nil, errors.New(`the resource "pods" counts the units of a target: use another name`)
	}
	u.Resources, u.Selector, u.Labels = maps.Clone(u.Resources), maps.Clone(u.Selector), maps.Clone(u.Labels)
	meta := metav1.ObjectMeta{Name: u.Name, UID: types.UID(u.Name), Labels: u.Labels}
	if u.Group != "" {
		meta.OwnerReferences = []metav1.OwnerReference{{Name: u.Group, UID: types.UID(u.Group), Controller: new(true)}}
	}
	return &specObject[UnitSpec]{ObjectMeta: meta, spec: u}, nil
}

func (t TargetSpec) object() (*specObject[TargetSpec], error) {
	if err := validateSpec(t.Name, t.Resources); err != nil {
		return nil, err
	}
	meta := metav1.ObjectMeta{Name: t.Name, Labels: map[string]string{corev1.LabelHostname: t.Name}}
	maps.Copy(meta.Labels, t.Labels)
	return &specObject[TargetSpec]{ObjectMeta: meta, spec: t}, nil
}

func validateSpec(name string, resources map[string]int64) error {
	if name == "" {
		return errors.New("it needs a name")
	}
	for _, key := range slices.Sorted(maps.Keys(resources)) {
		if key == "" || resources[key] < 0 {
			return fmt.Errorf("Resources[%q] = %d: want a name and an amount of 0 or more", key, resources[key])
		}
	}
	return nil
}

// specWorkload places UnitSpecs on TargetSpecs. A Plan calls neither Bind nor Evict, but only a workload with Evict has victims.
func specWorkload() Workload {
	write := func(context.Context, client.Client, kind.Instance, string) error { return errors.ErrUnsupported }
	return Workload{
		Units: specKind[UnitSpec]("Unit"), Targets: specKind[TargetSpec]("Target"),
		Pod: podOfSpec, Node: nodeOfSpec,
		Bind: write, Evict: write,
	}
}

func specKind[S any](name string) *kind.Kind {
	return kind.Must(kind.Describe[*specObject[S]](kind.Kind{Group: "scheduler.keelson.dev", Version: "v1", Name: name})).Kind()
}

func podOfSpec(obj kind.Instance) *corev1.Pod {
	u := obj.(*specObject[UnitSpec])
	return &corev1.Pod{ObjectMeta: u.ObjectMeta, Spec: corev1.PodSpec{
		Containers:   []corev1.Container{{Resources: corev1.ResourceRequirements{Requests: quantities(u.spec.Resources)}}},
		NodeSelector: u.spec.Selector,
		Priority:     &u.spec.Priority,
	}}
}

func nodeOfSpec(obj kind.Instance) *corev1.Node {
	t := obj.(*specObject[TargetSpec])
	return &corev1.Node{
		ObjectMeta: t.ObjectMeta,
		Spec:       corev1.NodeSpec{Unschedulable: t.spec.Unschedulable},
		Status:     corev1.NodeStatus{Allocatable: quantities(t.spec.Resources)},
	}
}

func quantities(amounts map[string]int64) corev1.ResourceList {
	list := make(corev1.ResourceList, len(amounts))
	for name, n := range amounts {
		q := resource.NewQuantity(n, resource.DecimalSI)
		if name == string(corev1.ResourceCPU) {
			q.SetMilli(n)
		}
		list[corev1.ResourceName(name)] = *q
	}
	return list
}
