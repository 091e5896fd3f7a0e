package review

import (
	"context"
	"fmt"
	"slices"

	"github.com/google/cel-go/common/types/ref"
	admissionv1 "k8s.io/api/admission/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/expr"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Review is a request as webhooks and policies see it.
type Review struct {
	*admission.Request

	c         client.Client
	asSent    kind.Instance        // once it was asked for
	forms     map[*kind.Kind]*form // the objects in other versions than the request's
	namespace *corev1.Namespace    // once it was asked for
	decisions map[expr.Check]expr.Decision
	shown     map[shown]ref.Val // see show
}

// form is what a request writes, in some version.
type form struct{ obj, old kind.Instance }

// New makes a review. c reads namespaces.
func New(r *admission.Request, c client.Client) *Review { return &Review{Request: r, c: c} }

// Exempt reports whether a request is about webhooks and policies themselves: nobody could repair a broken one if they had a say in that.
func Exempt(r *admission.Request) bool {
	if r.Kind.Group != "admissionregistration.k8s.io" {
		return false
	}
	switch r.Kind.Name {
	case "MutatingWebhookConfiguration", "ValidatingWebhookConfiguration", "ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding",
		"MutatingAdmissionPolicy", "MutatingAdmissionPolicyBinding":
		return true
	}
	return false
}

// InNamespace is the namespace that the request counts for. A Namespace is in itself.
func (v *Review) InNamespace() string {
	if !v.Kind.Is(kind.Namespace.Kind()) {
		return v.Namespace
	}
	if v.Name == "" && v.Object != nil {
		return v.Object.GetName()
	}
	return v.Name
}

// Sent is the kind of the objects when the resource is seen in version k: k, or that of the subresource.
func (v *Review) Sent(k *kind.Kind) *kind.Kind {
	if v.Subresource == "" || v.Subresource == "status" {
		return k
	}
	if v.Verb != admission.Connect {
		return k.Sent(v.Subresource)
	}
	options := k.ConnectOptions(v.Subresource)
	if v.isCall() {
		options = v.Object.GetObjectKind().GroupVersionKind().Kind
	}
	return &kind.Kind{Version: "v1", Name: options, Plural: k.Plural, Namespaced: true}
}

// isCall reports whether the request goes to a kind.Handler.
func (v *Review) isCall() bool { return v.Verb == admission.Connect && v.Old != nil }

// name is the name that the client's request has.
func (v *Review) name() string {
	if v.Collection {
		return ""
	}
	return v.Name
}

// Visible is the request's object as webhooks and policies see it. It may be nil, and is read-only.
func (v *Review) Visible() kind.Instance {
	if v.AsSent == nil {
		return v.Object
	}
	if v.asSent == nil {
		v.asSent = v.AsSent()
	}
	return v.asSent
}

// In gives the new and the old object in version k of the resource. Each may be nil; both are shared and read-only.
func (v *Review) In(ctx context.Context, k *kind.Kind) (obj, old kind.Instance, err error) {
	if v.Verb == admission.Connect { // as in Kubernetes, it has no old object
		return v.Visible(), nil, nil
	}
	if k == v.Kind || k.GroupVersionKind() == v.Kind.GroupVersionKind() || v.Sent(k) != k {
		return v.Visible(), v.Old, nil
	}
	f := v.forms[k]
	if f == nil {
		f = &form{}
		if f.obj, err = convert(ctx, v.Kind, k, v.Visible()); err != nil {
			return nil, nil, err
		}
		if f.old, err = convert(ctx, v.Kind, k, v.Old); err != nil {
			return nil, nil, err
		}
		if v.forms == nil {
			v.forms = make(map[*kind.Kind]*form, 1)
		}
		v.forms[k] = f
	}
	return f.obj, f.old, nil
}

// Replace makes obj, which is of version k, the object that is written.
func (v *Review) Replace(ctx context.Context, k *kind.Kind, obj kind.Instance) error {
	sent := v.Sent(k)
	if sent.Default != nil {
		sent.Default(obj)
	}
	if k != v.Kind && sent == k {
		var err error
		if obj, err = convert(ctx, k, v.Kind, obj); err != nil {
			return err
		}
	}
	v.Object, v.AsSent, v.forms, v.shown = obj, nil, nil, nil
	return nil
}

// convert gives an object, which may be nil, in another version of its kind. It does not change it.
func convert(ctx context.Context, from, to *kind.Kind, obj kind.Instance) (kind.Instance, error) {
	if obj == nil || from.GroupVersionKind() == to.GroupVersionKind() {
		return obj, nil
	}
	if from.Custom != nil && from.Custom.Convert != nil { // directly and without pruning, as kube-apiserver does
		return from.Custom.Convert(ctx, obj, to)
	}
	stored, err := from.ToStored(ctx, obj)
	if err != nil {
		return nil, err
	}
	out, err := to.FromStored(ctx, []kind.Instance{stored})
	if err != nil {
		return nil, err
	}
	return to.Copy(out[0]), nil // a conversion may answer what it was given, or parts of it
}

// NamespaceObject reads the namespace that the request is in; nil for the whole cluster's objects.
func (v *Review) NamespaceObject(ctx context.Context) (*corev1.Namespace, error) {
	if v.Namespace == "" || v.namespace != nil {
		return v.namespace, nil
	}
	var err error
	v.namespace, err = v.readNamespace(ctx, v.Namespace)
	return v.namespace, err
}

// readNamespace takes what the caches have, and asks the store before it says that there is none.
func (v *Review) readNamespace(ctx context.Context, name string) (*corev1.Namespace, error) {
	req := client.Request{Verb: client.Get, Kind: kind.Namespace.Kind(), Name: name, List: metav1.ListOptions{ResourceVersion: "0"}}
	resp, err := v.c.Do(ctx, &req)
	if apierrors.IsNotFound(err) {
		req.List.ResourceVersion = ""
		resp, err = v.c.Do(ctx, &req)
	}
	if err != nil {
		return nil, err
	}
	ns, ok := resp.Object.(*corev1.Namespace)
	if !ok {
		return nil, apierrors.NewInternalError(fmt.Errorf("namespaces are stored as %T", resp.Object))
	}
	return ns, nil
}

// Describe is the request in the words of the API, for who sees the resource in version k. It has no uid, and no objects.
func (v *Review) Describe(k *kind.Kind) (*admissionv1.AdmissionRequest, error) {
	options, err := v.options()
	if err != nil {
		return nil, err
	}
	gvk := func(k schema.GroupVersionKind) metav1.GroupVersionKind { return metav1.GroupVersionKind(k) }
	requested := gvk(v.Sent(v.Kind).GroupVersionKind())
	resource := metav1.GroupVersionResource(v.Kind.GroupVersionResource())
	dryRun := v.DryRun
	return &admissionv1.AdmissionRequest{
		Kind: gvk(v.Sent(k).GroupVersionKind()), Resource: metav1.GroupVersionResource(k.GroupVersionResource()), SubResource: v.Subresource,
		RequestKind: &requested, RequestResource: &resource, RequestSubResource: v.Subresource,
		Name: v.name(), Namespace: v.InNamespace(), Operation: v.operation(), UserInfo: v.User.Info(), DryRun: &dryRun, Options: options,
	}, nil
}

func (v *Review) operation() admissionv1.Operation {
	switch v.Verb {
	case client.Create:
		return admissionv1.Create
	case client.Delete:
		return admissionv1.Delete
	case admission.Connect:
		return admissionv1.Connect
	}
	return admissionv1.Update
}

// options are the options of the write, as the API has them.
func (v *Review) options() (runtime.RawExtension, error) {
	var dryRun []string
	if v.DryRun {
		dryRun = []string{metav1.DryRunAll}
	}
	manager := v.FieldManager
	if v.DefaultManager {
		manager = ""
	}
	meta := func(kind string) metav1.TypeMeta {
		return metav1.TypeMeta{APIVersion: "meta.k8s.io/v1", Kind: kind}
	}
	switch v.Verb {
	case client.Create:
		return raw(&metav1.CreateOptions{TypeMeta: meta("CreateOptions"), DryRun: dryRun, FieldManager: manager, FieldValidation: v.FieldValidation})
	case client.Delete:
		o := metav1.DeleteOptions{}
		if v.Delete != nil {
			o = *v.Delete
		}
		o.TypeMeta, o.DryRun = meta("DeleteOptions"), dryRun
		return raw(&o)
	case admission.Connect:
		return runtime.RawExtension{}, nil
	}
	return raw(&metav1.UpdateOptions{TypeMeta: meta("UpdateOptions"), DryRun: dryRun, FieldManager: manager, FieldValidation: v.FieldValidation})
}

// Versions are the other versions in which the requested resource is served.
func (v *Review) versions() []*kind.Kind {
	if v.Kinds == nil {
		return nil
	}
	stored := v.Kind.Stored()
	return slices.DeleteFunc(v.Kinds.All(), func(k *kind.Kind) bool {
		return !k.Stored().Is(stored) || k.GroupVersionKind() == v.Kind.GroupVersionKind()
	})
}
