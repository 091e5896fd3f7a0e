package policy

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"

	registration "k8s.io/api/admissionregistration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/admission/review"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// paramKind finds the kind of a policy's parameters; nil when it has none.
func paramKind(v *review.Review, p *registration.ParamKind) (*kind.Kind, error) {
	if p == nil {
		return nil, nil
	}
	gvk := schema.FromAPIVersionAndKind(p.APIVersion, p.Kind)
	if v.Kinds != nil {
		if k, ok := v.Kinds.ByKind(gvk); ok {
			return k, nil
		}
	}
	return nil, fmt.Errorf("failed to find resource referenced by paramKind: '%v'", gvk)
}

// parameters are what a binding refers to: the policy is evaluated once for each. One nil means that there are none to refer to; no
// parameters at all, that the policy is not to be evaluated.
func parameters(ctx context.Context, c client.Client, v *review.Review, k *kind.Kind, ref *registration.ParamRef) ([]kind.Instance, error) {
	if k == nil || ref == nil {
		return []kind.Instance{nil}, nil
	}
	namespace := ""
	switch {
	case !k.Namespaced && ref.Namespace != "":
		return nil, errors.New("paramRef.namespace must not be provided for a cluster-scoped `paramKind`")
	case k.Namespaced && ref.Namespace != "":
		namespace = ref.Namespace
	case k.Namespaced:
		if namespace = v.InNamespace(); namespace == "" {
			return nil, errors.New("cannot use namespaced paramRef in policy binding that matches cluster-scoped resources")
		}
	}
	found, err := read(ctx, c, k, namespace, ref)
	if err != nil {
		return nil, err
	}
	if len(found) == 0 && ref.ParameterNotFoundAction != nil && *ref.ParameterNotFoundAction == registration.DenyAction {
		return nil, errors.New("no params found for policy binding with `Deny` parameterNotFoundAction")
	}
	return found, nil
}

// read takes what the caches have: what was written before this request is there.
func read(ctx context.Context, c client.Client, k *kind.Kind, namespace string, ref *registration.ParamRef) ([]kind.Instance, error) {
	req := client.Request{Verb: client.Get, Kind: k, Namespace: namespace, Name: ref.Name, List: metav1.ListOptions{ResourceVersion: "0"}}
	if ref.Name == "" {
		selector, err := metav1.LabelSelectorAsSelector(ref.Selector)
		if err != nil {
			return nil, err
		}
		req.Verb, req.List.LabelSelector = client.List, selector.String()
	}
	resp, err := c.Do(ctx, &req)
	switch {
	case apierrors.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, err
	case ref.Name == "":
		return asCached(resp.Items...), nil
	}
	return asCached(resp.Object), nil
}

// asCached returns parameters as kube-apiserver's informers hold them: those of built-in kinds have no managedFields.
func asCached(params ...kind.Instance) []kind.Instance {
	if len(params) == 0 || !strings.HasPrefix(reflect.TypeOf(params[0]).Elem().PkgPath(), "k8s.io/api/") {
		return params
	}
	out := make([]kind.Instance, len(params))
	for i, p := range params {
		out[i] = kind.Shallow(p)
		out[i].SetManagedFields(nil)
	}
	return out
}
