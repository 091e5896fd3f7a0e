package apiserver

import (
	"reflect"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// clearStatus empties the object's status, if it has one.
func clearStatus(obj kind.Instance) {
	if u, ok := obj.(*unstructured.Unstructured); ok {
		delete(u.Object, "status")
		return
	}
	if st := kind.StatusOf(obj); st.IsValid() {
		st.Set(reflect.Zero(st.Type()))
	}
}

// statusAndMetadata is Shallow without the rest of the object, if that has a Go type.
func statusAndMetadata(obj kind.Instance) kind.Instance {
	out := kind.Shallow(obj)
	if _, ok := obj.(*unstructured.Unstructured); ok {
		return out
	}
	v := reflect.ValueOf(out).Elem()
	for i := range v.NumField() {
		switch f := v.Type().Field(i); {
		case !f.IsExported(), f.Name == "TypeMeta", f.Name == "ObjectMeta", f.Name == "Status":
		default:
			v.Field(i).SetZero()
		}
	}
	return out
}
