package fake

import (
	"context"
	"errors"
	"fmt"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// A URL cannot have an empty segment, so the server has these in place of a missing namespace or name. The client hides them.
const (
	noNamespace = "fake-no-namespace"
	noName      = "fake-no-name"
)

// kindOf returns the kind of an object, or of the items of a list.
func (c *fakeClient) kindOf(obj runtime.Object) (*kind.Kind, error) {
	gvk, err := c.GroupVersionKindFor(obj)
	if err != nil {
		return nil, err
	}
	if _, isObject := obj.(metav1.Object); !isObject {
		gvk.Kind = strings.TrimSuffix(gvk.Kind, "List")
	}
	return c.server.kindOf(gvk)
}

// namespaceOf returns the server's namespace for an object.
func (c *fakeClient) namespaceOf(k *kind.Kind, namespace string) string {
	mayLack := !c.server.rules.strict || c.server.isUnscoped(k)
	if mayLack && namespace == "" {
		return noNamespace
	}
	return namespace
}

// nameOf returns the server's name for an existing object. Only a fixture can lack one.
func (c *fakeClient) nameOf(name string) string {
	if name == "" && c.server.nameless {
		return noName
	}
	return name
}

// request begins a request about a kind's objects. An empty namespace means all of them, and options may be nil.
func (c *fakeClient) request(method string, k *kind.Kind, namespace string, options runtime.Object) *rest.Request {
	root := "/apis"
	if k.Group == "" {
		root = "/api"
	}
	// No controller runs, so a request that the server asks to repeat later would fail again.
	req := c.rest.Verb(method).MaxRetries(0).AbsPath(root, k.APIVersion()).NamespaceIfScoped(namespace, k.Namespaced).Resource(k.Plural)
	req.SetHeader("Content-Type", runtime.ContentTypeJSON)
	if options == nil {
		return req
	}
	return req.SpecificallyVersionedParams(options, metav1.ParameterCodec, metav1.SchemeGroupVersion)
}

// named begins a request about one object.
func (c *fakeClient) named(method string, k *kind.Kind, key client.ObjectKey, options runtime.Object) *rest.Request {
	return c.request(method, k, c.namespaceOf(k, key.Namespace), options).Name(c.nameOf(key.Name))
}

// send sends a request, and decodes the object in its response unless into is nil.
func (c *fakeClient) send(ctx context.Context, req *rest.Request, into any) error {
	response, err := receive(ctx, req)
	if err != nil || into == nil {
		return err
	}
	if response.GetAPIVersion() == "v1" && response.GetKind() == "Status" { // of an eviction or a binding
		return nil
	}
	c.present(response, into)
	return decode(response.Object, into)
}

// write is send for a request that changes something.
func (c *fakeClient) write(ctx context.Context, k *kind.Kind, req *rest.Request, into any) error {
	err := c.send(ctx, req, into)
	if rejection, ok := errors.AsType[*apierrors.StatusError](err); ok {
		rejection.ErrStatus.Message += c.advice(k, &rejection.ErrStatus)
	}
	return err
}

// advice tells the author of a test that has just changed its import why a write fails now. The errors that the fake returns too, such as
// conflicts, get none, because tests compare their texts.
func (c *fakeClient) advice(k *kind.Kind, status *metav1.Status) string {
	const agrees = " (a real API server would reject this too"
	switch status.Reason {
	case metav1.StatusReasonInvalid, metav1.StatusReasonForbidden:
		// Errors about options, patches and resource versions name something other than the kind. No waiver covers those.
		isAboutObject := status.Reason == metav1.StatusReasonForbidden || (status.Details != nil && status.Details.Kind == k.Name)
		if isAboutObject && !c.server.rules.waives(k) {
			return fmt.Sprintf("%s; to allow it in a test, pass a %s to the fake builder's WithoutValidation)", agrees, k.Name)
		}
		return agrees + ")"
	case metav1.StatusReasonBadRequest, metav1.StatusReasonUnsupportedMediaType, metav1.StatusReasonMethodNotAllowed:
		return agrees + ")"
	default:
		return ""
	}
}
