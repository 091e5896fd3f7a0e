package fake

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// subresource sends requests to a subresource of objects or, without a name, to the objects themselves.
type subresource struct {
	client *fakeClient
	name   string
}

func (s subresource) Get(ctx context.Context, obj, into client.Object, opts ...client.SubResourceGetOption) error {
	k, err := s.client.kindOf(obj)
	if err != nil {
		return err
	}
	options := new(client.SubResourceGetOptions).ApplyOptions(opts).AsGetOptions()
	return s.client.send(ctx, s.request(http.MethodGet, k, obj, options), into)
}

func (s subresource) Create(ctx context.Context, obj, body client.Object, opts ...client.SubResourceCreateOption) error {
	return s.put(ctx, http.MethodPost, obj, body, new(client.SubResourceCreateOptions).ApplyOptions(opts).AsCreateOptions())
}

func (s subresource) Update(ctx context.Context, obj client.Object, opts ...client.SubResourceUpdateOption) error {
	o := new(client.SubResourceUpdateOptions).ApplyOptions(opts)
	return s.put(ctx, http.MethodPut, obj, cmp.Or(o.SubResourceBody, obj), o.AsUpdateOptions())
}

func (s subresource) Patch(ctx context.Context, obj client.Object, patch client.Patch, opts ...client.SubResourcePatchOption) error {
	o := new(client.SubResourcePatchOptions).ApplyOptions(opts)
	body := cmp.Or(o.SubResourceBody, obj)
	return s.patch(ctx, obj, body, patch, o.AsPatchOptions(), body)
}

func (s subresource) Apply(ctx context.Context, config runtime.ApplyConfiguration, opts ...client.SubResourceApplyOption) error {
	o := new(client.SubResourceApplyOptions).ApplyOpts(opts)
	return s.apply(ctx, config, cmp.Or(o.SubResourceBody, config), o.AsPatchOptions())
}

// put sends a whole body about obj, and decodes the response into the body.
func (s subresource) put(ctx context.Context, method string, obj, body client.Object, options runtime.Object) error {
	k, err := s.client.kindOf(obj)
	if err != nil {
		return err
	}
	gvk, err := s.client.GroupVersionKindFor(body)
	if err != nil { // A scheme need not have Scale or Eviction.
		if gvk, err = apiutil.GVKForObject(body, scheme.Scheme); err != nil {
			return err
		}
	}

	data, err := encode(body, gvk, cmp.Or(body.GetName(), s.client.nameOf(obj.GetName())))
	if err != nil {
		return err
	}
	if s.client.server.rules.strict && method == http.MethodPut {
		defer keepTypeMeta(body)()
	}
	return s.client.write(ctx, k, s.request(method, k, obj, options).Body(data), body)
}

// patch sends the patch of a body about obj.
func (s subresource) patch(ctx context.Context, obj, body client.Object, patch client.Patch, options *metav1.PatchOptions, into any) error {
	k, err := s.client.kindOf(obj)
	if err != nil {
		return err
	}
	if patch.Type() == types.ApplyPatchType && s.client.hasConverters && isDerived(k) {
		return fmt.Errorf("fake: apply to %s: the server cannot use the schemas of WithTypeConverters: pass the CRD to WithCRDs", k)
	}

	data, err := patch.Data(body)
	if err != nil {
		return err
	}
	if s.client.server.rules.strict || patch.Type() == types.ApplyPatchType { // The next apply of the object needs it.
		defer keepTypeMeta(body)()
	}
	req := s.request(http.MethodPatch, k, obj, options).SetHeader("Content-Type", string(patch.Type()))
	return s.client.write(ctx, k, req.Body(data), into)
}

// apply sends a body about the object that config names, and decodes the response into the body.
func (s subresource) apply(ctx context.Context, config, body runtime.ApplyConfiguration, options *metav1.PatchOptions) error {
	obj, err := toUnstructured(config)
	if err != nil {
		return err
	}
	data, err := json.Marshal(body)
	if err != nil {
		return err
	}
	return s.patch(ctx, obj, obj, client.RawPatch(types.ApplyPatchType, data), options, body)
}

func (s subresource) request(method string, k *kind.Kind, obj client.Object, options runtime.Object) *rest.Request {
	req := s.client.named(method, k, client.ObjectKeyFromObject(obj), options)
	if s.name == "" {
		return req
	}
	return req.SubResource(s.name)
}

// keepTypeMeta returns a function that restores the TypeMeta of a typed object, as controller-runtime's client does after an update or a
// patch. Its fake client clears that.
func keepTypeMeta(obj client.Object) (restore func()) {
	typeMeta, ok := obj.GetObjectKind().(*metav1.TypeMeta)
	if !ok || typeMeta == nil || typeMeta.Kind == "" {
		return func() {}
	}
	before := *typeMeta
	return func() { *typeMeta = before }
}
