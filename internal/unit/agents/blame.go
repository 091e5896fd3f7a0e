package agents

import (
	"fmt"
	"maps"
	"reflect"
	"slices"

	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// maxSuspects bounds how often blame calls the application's function for the keys of one map.
const maxSuspects = 64

// blame returns the part of a unit that caused its needs to be rejected. The application derives them from the whole object, so blame
// undoes the changes of labels and annotations to see which one matters. old may be nil.
func (d *declared) blame(unit, old kind.Instance) *field.Path {
	before := old
	if before == nil {
		before = d.Units.New()
	}
	fault := d.faultOf(unit)
	for _, part := range []struct {
		name string
		get  func(kind.Instance) map[string]string
		set  func(kind.Instance, map[string]string)
	}{
		{"labels", kind.Instance.GetLabels, kind.Instance.SetLabels},
		{"annotations", kind.Instance.GetAnnotations, kind.Instance.SetAnnotations},
	} {
		cures := func(values map[string]string) bool {
			trial := kind.Shallow(unit)
			part.set(trial, values)
			return d.faultOf(trial) != fault
		}
		if was := part.get(before); cures(was) {
			return blameKey(field.NewPath("metadata", part.name), was, part.get(unit), cures)
		}
	}
	switch {
	case old == nil || !d.Units.SameSpec(unit, old):
		return field.NewPath("spec")
	case !reflect.DeepEqual(kind.StatusOf(unit).Interface(), kind.StatusOf(old).Interface()):
		return field.NewPath("status")
	}
	return field.NewPath("metadata")
}

// faultOf returns a text that changes when the cause of a rejection does.
func (d *declared) faultOf(unit kind.Instance) string {
	needs, err := d.needs(unit)
	if err != nil || d.validate(&needs) != nil {
		return "invalid"
	}
	return fmt.Sprint(needs.Resources, needs.Policy)
}

// blameKey returns the path of the one key whose earlier state removes a fault, or else that of the map.
func blameKey(at *field.Path, was, now map[string]string, cures func(map[string]string) bool) *field.Path {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(now)), maps.Keys(was))
	slices.Sort(keys)
	keys = slices.Compact(keys)
	for _, key := range keys[:min(len(keys), maxSuspects)] {
		trial := map[string]string{}
		maps.Copy(trial, now)
		delete(trial, key)
		if value, had := was[key]; had {
			trial[key] = value
		}
		if cures(trial) {
			return at.Key(key)
		}
	}
	return at
}
