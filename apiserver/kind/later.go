package kind

import (
	"fmt"
	"reflect"

	"github.com/keelson-dev/keelson/apiserver/internal/laterfields"
)

// WithoutLaterFields returns obj as a server of Kubernetes 1.37 would decode it. If the application is built with a later k8s.io/api,
// and obj sets a field that only that version has, the result is a copy without such fields. Otherwise it is obj itself.
func (k *Kind) WithoutLaterFields(obj Instance) Instance {
	later := k.laterFields()
	if later == nil || reflect.TypeOf(obj) != k.goType || later.Find(obj) == nil {
		return obj
	}
	obj = k.Copy(obj)
	later.Drop(obj)
	return obj
}

// dropLaterFields clears the later fields of an object that has just been decoded, and reports them as a strict decoder would.
func (k *Kind) dropLaterFields(obj Instance) (unknown []error) {
	for _, path := range k.laterFields().Drop(obj) {
		unknown = append(unknown, fmt.Errorf("unknown field %q", path))
	}
	return unknown
}

func (k *Kind) laterFields() *laterfields.Finder {
	if k.later == nil { // The kind is not complete.
		return nil
	}
	return k.later()
}
