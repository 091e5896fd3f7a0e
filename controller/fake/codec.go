package fake

import (
	"cmp"
	"context"
	"fmt"
	"reflect"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/json"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// toUnstructured returns a copy of an object or an apply configuration, as it is in JSON.
func toUnstructured(obj any) (*unstructured.Unstructured, error) {
	data, err := json.Marshal(obj)
	if err != nil {
		return nil, err
	}
	u := &unstructured.Unstructured{}
	return u, json.Unmarshal(data, &u.Object)
}

// encode returns the body of a create or an update. The Go type decides the kind, and not the TypeMeta.
func encode(obj client.Object, gvk schema.GroupVersionKind, name string) ([]byte, error) {
	if _, partial := obj.(*metav1.PartialObjectMetadata); partial {
		return nil, fmt.Errorf("cannot create or update a %s with only its metadata: use Patch", gvk.Kind)
	}
	u, err := toUnstructured(obj)
	if err != nil {
		return nil, err
	}
	u.SetGroupVersionKind(gvk)
	u.SetName(name)
	return json.Marshal(u.Object)
}

// receive sends a request and returns its response.
func receive(ctx context.Context, req *rest.Request) (*unstructured.Unstructured, error) {
	result := req.Do(cmp.Or(ctx, context.Background())) // The fake never uses it, so some tests pass nil.
	if err := result.Error(); err != nil {
		return nil, err
	}
	data, _ := result.Raw() // It has the same error.
	u := &unstructured.Unstructured{}
	return u, json.Unmarshal(data, &u.Object)
}

// present changes an object of the server to what the caller gets in target, which is an object or a list.
func (c *fakeClient) present(u *unstructured.Unstructured, target any) {
	if u.GetNamespace() == noNamespace {
		u.SetNamespace("")
	}
	if u.GetName() == noName {
		u.SetName("")
	}
	if !c.managedFields {
		u.SetManagedFields(nil)
	}
	if isTyped(target) { // as in controller-runtime
		delete(u.Object, "apiVersion")
		delete(u.Object, "kind")
	}
}

// isTyped reports whether the Go type of an object or a list determines its kind.
func isTyped(target any) bool {
	switch target.(type) {
	case runtime.Unstructured, runtime.ApplyConfiguration, *metav1.PartialObjectMetadata, *metav1.PartialObjectMetadataList:
		return false
	}
	return true
}

// decode replaces the content of an object, a list or an apply configuration.
func decode(content map[string]any, into any) error {
	if u, ok := into.(runtime.Unstructured); ok {
		u.SetUnstructuredContent(content)
		return nil
	}
	data, err := json.Marshal(content)
	if err != nil {
		return err
	}
	reflect.ValueOf(into).Elem().SetZero()
	return json.Unmarshal(data, into)
}
