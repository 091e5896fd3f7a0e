package apiserver

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// scaleOf is an object's scale subresource.
func (c *call) scaleOf(obj kind.Instance) *autoscalingv1.Scale {
	scale := c.kind.Scale.Get(obj)
	scale.TypeMeta = metav1.TypeMeta{APIVersion: "autoscaling/v1", Kind: "Scale"}
	scale.ObjectMeta = metav1.ObjectMeta{
		Name: obj.GetName(), Namespace: obj.GetNamespace(), UID: obj.GetUID(),
		ResourceVersion: obj.GetResourceVersion(), CreationTimestamp: obj.GetCreationTimestamp(),
		ManagedFields: c.cache.scale.Of(c.kind, obj.GetManagedFields()),
	}
	return &scale
}

func (c *call) getScale(ctx context.Context) (*client.Response, error) {
	resp, err := c.get(ctx)
	if err != nil {
		return nil, err
	}
	path, err := c.unscaled(resp.Object)
	if err != nil {
		return nil, err
	}
	if path != "" {
		return nil, apierrors.NewInternalError(fmt.Errorf("the spec replicas field %q does not exist", path))
	}
	return c.answerScale(resp, nil)
}

// noReplicas stands for the replica count of a custom resource that has none, while its Scale is patched.
const noReplicas = math.MinInt32

// unscaled returns the path of the replica count if obj is a custom resource that lacks it.
func (c *call) unscaled(obj kind.Instance) (string, error) {
	if c.kind.Custom == nil {
		return "", nil
	}
	path, err := c.kind.Custom.Unscaled(obj)
	if err != nil {
		return "", status(http.StatusInternalServerError, metav1.StatusReasonUnknown, "%v", err)
	}
	return path, nil
}

// answerScale is an answer with an object's scale, without who manages its fields, as upstream.
func (c *call) answerScale(resp *client.Response, err error) (*client.Response, error) {
	if err != nil {
		return nil, err
	}
	if _, err := c.unscaled(resp.Object); err != nil { // a default of the storage version does not fit, although the write is done
		return nil, badRequest("%v", err)
	}
	scale := c.scaleOf(resp.Object)
	scale.ManagedFields = nil
	resp.Object, resp.Forms = scale, nil // the forms are those of the whole object
	return resp, nil
}

func (c *call) updateScale(ctx context.Context) (*client.Response, error) {
	scale, ok := c.req.Object.(*autoscalingv1.Scale)
	if !ok {
		return nil, badRequest("update %s/scale: the object is a %T, must be a *autoscaling/v1.Scale", c.kind, c.req.Object)
	}
	return c.rescale(ctx, func(*autoscalingv1.Scale) (*autoscalingv1.Scale, error) { return scale.DeepCopy(), nil })
}

// rescale sets the replica count to what make answers for the newest object's Scale, which it must not change.
func (c *call) rescale(ctx context.Context, make func(old *autoscalingv1.Scale) (*autoscalingv1.Scale, error)) (*client.Response, error) {
	return c.answerScale(c.modify(ctx, func(old kind.Instance) (kind.Instance, error) {
		missing, err := c.unscaled(old)
		if err != nil {
			return nil, err
		}
		was := c.scaleOf(old)
		if missing != "" {
			was.Spec.Replicas = noReplicas
		}
		scale, err := make(was)
		if err != nil {
			return nil, err
		}
		if !c.applied {
			scale.TypeMeta = was.TypeMeta
			c.cache.scale.Update(ctx, was, scale, c.manager())
		}
		r := c.admissionRequest(client.Update, scale, was)
		changed, err := c.mutate(ctx, r)
		if err != nil {
			return nil, err
		}
		var ok bool
		if scale, ok = changed.(*autoscalingv1.Scale); !ok {
			return nil, replaced(changed)
		}
		c.warnings = append(c.warnings, r.Warnings...)
		if c.req.Verb == client.Patch {
			c.owners(scale, afterAdmission)
		}
		if missing != "" && scale.Spec.Replicas == noReplicas {
			return nil, badRequest("the spec replicas field %q cannot be empty", missing)
		}
		// The validation of a custom resource reports a negative count at its own path.
		if errs := validation.ValidateNonnegativeField(int64(scale.Spec.Replicas), field.NewPath("spec", "replicas")); len(errs) > 0 && c.kind.Custom == nil {
			return nil, invalid(c.kind.Sent(subScale), c.req.Name, errs)
		}
		obj := c.kind.Copy(old)
		obj.SetResourceVersion(scale.ResourceVersion)
		switch {
		case scale.UID == "" || scale.UID == old.GetUID():
		case c.req.Verb == client.Update:
			obj.SetUID(scale.UID)
		case c.kind.Custom == nil:
			return nil, apierrors.NewConflict(schema.GroupResource{Group: c.kind.Group, Resource: c.kind.Plural + "/scale"}, c.req.Name,
				fmt.Errorf(textPrecondition, "UID", scale.UID, old.GetUID())) //nolint:staticcheck // kube-apiserver's message
		}
		if u, ok := obj.(*unstructured.Unstructured); ok && missing != "" { // A null on the way to the count is not replaced.
			if err := unstructured.SetNestedField(u.Object, int64(0), strings.Split(missing, ".")[1:]...); err != nil {
				return nil, status(http.StatusInternalServerError, metav1.StatusReasonUnknown, "%v", err)
			}
		}
		c.kind.Scale.Set(obj, scale.Spec.Replicas)
		obj.SetManagedFields(c.cache.scale.Parent(c.kind, old.GetManagedFields(), scale.ManagedFields))
		return obj, nil
	}))
}

// checkNameParameter checks the name of the object that a request to a subresource refers to.
func checkNameParameter(name string) error {
	if name == "" {
		return badRequest("Name parameter required.")
	}
	if problems := content.IsPathSegmentName(name); len(problems) > 0 {
		return badRequest("Name parameter invalid: %q: %s", name, strings.Join(problems, ";"))
	}
	return nil
}

// finalize replaces a namespace's metadata and spec.finalizers; a deleted namespace goes when none is left.
func (c *call) finalize(ctx context.Context) (*client.Response, error) {
	wanted, ok := c.req.Object.(*corev1.Namespace)
	if !ok {
		return nil, badRequest("update namespaces/finalize: the object is a %T, must be a *core/v1.Namespace", c.req.Object)
	}
	return c.modify(ctx, func(old kind.Instance) (kind.Instance, error) {
		ns, ok := c.kind.Copy(old).(*corev1.Namespace)
		if !ok {
			return nil, status(http.StatusInternalServerError, metav1.StatusReasonInternalError, "%s are stored as %T", c.kind, old)
		}
		ns.ResourceVersion = wanted.ResourceVersion
		takeMetadata(ns, wanted.DeepCopy(), kind.MetadataAll)
		ns.Spec.Finalizers = slices.Clone(wanted.Spec.Finalizers)
		return ns, nil
	})
}

// checkNamespaceFinalizers validates what the finalize subresource writes.
func checkNamespaceFinalizers(obj kind.Instance) (errs field.ErrorList) {
	ns, ok := obj.(*corev1.Namespace)
	if !ok {
		return nil
	}
	qualified := func(name string, at *field.Path) {
		if !strings.Contains(name, "/") && name != string(corev1.FinalizerKubernetes) && name != metav1.FinalizerOrphanDependents && name != metav1.FinalizerDeleteDependents {
			errs = append(errs, field.Invalid(at, name, "name is neither a standard finalizer name nor is it fully qualified"))
		}
	}
	for i, f := range ns.Finalizers {
		qualified(f, metadataPath.Child("finalizers").Index(i))
	}
	for i, f := range ns.Spec.Finalizers {
		at := field.NewPath("spec", "finalizers").Index(i)
		errs = append(errs, validation.ValidateFinalizerName(string(f), at)...)
		qualified(string(f), at)
	}
	return errs
}
