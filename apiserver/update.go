package apiserver

import (
	"context"
	"reflect"
	"strconv"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/internal/objectmeta"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Why an update is refused, in the words of upstream, which people look for in their logs.
const (
	textModified     = "the object has been modified; please apply your changes to the latest version and try again"
	textPrecondition = "Precondition failed: %[1]s in precondition: %[2]s, %[1]s in object meta: %[3]s"
	textStorage      = "StorageError: invalid object, Code: 4, Key: %s, ResourceVersion: 0, AdditionalErrorMsg: Precondition failed: "
	textOtherUID     = textStorage + "UID in precondition: %s, UID in object meta: %s"
	textOtherVersion = textStorage + "ResourceVersion in precondition: %s, ResourceVersion in object meta: %s"
)

// proposal makes the object that the client wants from the newest one, which it must not change.
type proposal func(old kind.Instance) (kind.Instance, error)

func (c *call) update(ctx context.Context) (*client.Response, error) {
	if err := c.checkObject(); err != nil {
		return nil, err
	}
	if c.kind.CreateOnUpdate && c.req.Subresource == "" {
		if resp, err := c.createByUpdate(ctx); resp != nil || err != nil {
			return resp, err
		}
	}
	return c.modify(ctx, func(kind.Instance) (kind.Instance, error) { return c.object() })
}

// createByUpdate creates an object that is not there, for kinds that let an update do so. It answers nothing when the object is there.
func (c *call) createByUpdate(ctx context.Context) (*client.Response, error) {
	if _, err := c.current(ctx); !apierrors.IsNotFound(err) {
		return nil, err
	}
	resp, err := c.createFrom(ctx, func() (kind.Instance, error) {
		obj, err := c.object()
		if err != nil {
			return nil, err
		}
		if uid := obj.GetUID(); uid != "" {
			return nil, conflict(c.kind, c.req.Name, textOtherUID, c.cache.key(c.req.Namespace, c.req.Name), uid, "")
		}
		obj.SetName(c.req.Name)
		objectmeta.DropDuplicateOwners(obj, beforeAdmission)
		return obj, nil
	})
	if c.raced {
		return nil, nil
	}
	return resp, err
}

// dropVersion clears the resourceVersion of an object that an update or an apply creates. It must still be well formed.
func dropVersion(obj kind.Instance) error {
	if rv := obj.GetResourceVersion(); rv != "" {
		if _, err := strconv.ParseUint(rv, 10, 64); err != nil {
			return badRequest("%v", err)
		}
	}
	obj.SetResourceVersion("")
	return nil
}

// modify takes a proposal through the pipeline, again when another writer was faster.
func (c *call) modify(ctx context.Context, propose proposal) (*client.Response, error) {
	for {
		old, err := c.current(ctx)
		if err != nil {
			return nil, err
		}
		c.warnings, c.beside = nil, nil
		obj, err := propose(old.obj)
		if err != nil {
			return nil, err
		}
		if obj, err = c.changed(ctx, obj, old.obj); err != nil {
			return nil, err
		}
		var stored kind.Instance
		gone := c.finished(obj, old.obj)
		if gone {
			if stored, err = c.remove(ctx, old); err == nil { // the client hears of its change
				// Over HTTP it keeps its resourceVersion, as in kube-apiserver. Controllers in this process wait for their caches to reach the deletion.
				if !c.req.WantForms {
					obj.SetResourceVersion(stored.GetResourceVersion())
				}
				stored = obj
			}
		} else {
			c.noteTrace(ctx, obj, old.obj)
			stored, err = c.store(ctx, old, obj)
		}
		if err == nil {
			return &client.Response{Object: stored, Deleted: gone}, nil
		}
		if retry, err := c.again(ctx, err); !retry {
			return nil, err
		}
	}
}

// changed takes a changed object through the pipeline, up to the store. It may answer another object than obj.
func (c *call) changed(ctx context.Context, obj, old kind.Instance) (kind.Instance, error) {
	if e := c.server.exceptions; e != nil {
		old = e.Old(c.kind, obj, old)
	}
	if uid := obj.GetUID(); uid != "" && uid != old.GetUID() && c.req.Verb != client.Patch { // there it is a change of an immutable field
		return nil, conflict(c.kind, c.req.Name, textOtherUID, c.cache.key(c.req.Namespace, c.req.Name), uid, old.GetUID())
	}
	if c.req.Verb == client.Update {
		objectmeta.DropDuplicateOwners(obj, beforeAdmission)
	}
	if err := c.checkVersion(obj, old); err != nil {
		return nil, err
	}
	if c.req.Subresource == "" { // The field manager may see it before carryOver.
		keepTrace(obj, old)
	}
	if err := c.admitObject(ctx, obj, old); err != nil {
		return nil, err
	}
	whole := c.req.Subresource == "" || c.req.Subresource == subScale
	part, partial := c.kind.Parts[c.req.Subresource]
	managed := c.applied
	s := strategyOf(c.kind)
	if partial && s.partsAsSent || s.asSent && !c.applied && c.req.Subresource != subScale {
		c.applyDefaults(obj)
		c.manage(ctx, obj, old)
		managed = true
	}
	// A status that comes with a spec is defaulted as it was sent, because its defaults may depend on the spec.
	sentStatus := !s.asSent && c.req.Subresource == subStatus && (c.req.Again != nil || c.req.Verb == client.Patch)
	if sentStatus {
		c.applyDefaults(obj)
	}
	defaulted := s.asSent || sentStatus
	var sent kind.Instance
	if c.req.Subresource != subStatus || c.req.Again != nil || c.req.Verb != client.Update { // An in-process status update has no spec.
		sent = kind.Shallow(obj)
	}
	if c.req.Subresource == subStatus || partial {
		entries, unconfined := objectmeta.ManagedFields(obj), obj
		obj = c.confine(obj, old)
		if len(unconfined.GetOwnerReferences()) > 1 && !reflect.DeepEqual(unconfined.GetOwnerReferences(), obj.GetOwnerReferences()) {
			c.owners(unconfined, afterAdmission) // Duplicates get a warning even if the subresource drops them.
		}
		if managed {
			objectmeta.SetManagedFields(obj, entries)
		}
	}
	c.trace.begin(c.kind, old)
	c.carryOver(obj, old, whole)
	c.trace.tell(client.Step{Stage: stageRequest}, obj)
	if !defaulted {
		c.applyDefaults(obj)
	}
	if !managed {
		c.manage(ctx, obj, old)
	}
	keepDeletion(obj, old)
	c.trace.tell(client.Step{Stage: stageDefault}, obj)
	r := c.admissionRequest(client.Update, obj, old)
	if !c.admitted && c.req.Subresource != subScale { // rescale has asked about the Scale
		if sent != nil {
			r.AsSent = func() kind.Instance { return c.asSent(r.Object, sent) }
		}
		mutated, err := c.mutate(ctx, r)
		if apierrors.IsInvalid(err) { // Plugins allocate and check what kube-apiserver does after this warning.
			c.owners(obj, afterAdmission)
		}
		if err != nil {
			return nil, err
		}
		if mutated != obj { // A webhook or a policy has patched it, and may change no more than the client could.
			if err := c.keepNamespace(mutated); err != nil {
				return nil, refusal(r, err)
			}
			if err := c.checkVersion(mutated, old); err != nil {
				return nil, refusal(r, err)
			}
			if errs := validation.ValidateImmutableField(mutated.GetName(), old.GetName(), metadataPath.Child("name")); len(errs) > 0 {
				return nil, refusal(r, invalid(c.kind, mutated.GetName(), errs))
			}
			c.applyDefaults(mutated)
			obj = c.confine(mutated, old)
			obj.SetManagedFields(mutated.GetManagedFields())
			c.carryOver(obj, old, whole)
			keepDeletion(obj, old)
			r.Object = obj
		}
	}
	c.owners(obj, afterAdmission)
	if c.req.Subresource == subStatus && c.kind.PrepareStatus != nil {
		c.kind.PrepareStatus(obj, old)
	}
	if !defaulted {
		c.applyDefaults(obj)
	}
	if whole && c.kind.Prepare != nil {
		c.kind.Prepare(obj, old)
	}
	if (whole || partial) && c.kind.CountsGeneration() && !c.sameGeneration(obj, old) {
		obj.SetGeneration(old.GetGeneration() + 1)
	}
	c.amend(obj, sent, old)
	c.trace.tell(client.Step{Stage: stagePrepare}, obj)
	errs := checkMeta(obj, old)
	if prefix := obj.GetGenerateName(); prefix != old.GetGenerateName() && prefix != "" {
		for _, p := range append(content.IsPathSegmentPrefix(prefix), c.nameRule()(prefix, true)...) {
			errs = append(errs, field.Invalid(metadataPath.Child("generateName"), prefix, p))
		}
	}
	switch {
	case whole && c.kind.Validate != nil:
		errs = merge(errs, c.kind.Validate(obj, old))
	case c.req.Subresource == subStatus && c.kind.ValidateStatus != nil:
		errs = merge(errs, c.kind.ValidateStatus(obj, old))
	case partial && part.Validate != nil:
		errs = merge(errs, part.Validate(obj, old))
	case c.req.Subresource == subFinalize:
		errs = merge(errs, checkNamespaceFinalizers(obj))
	}
	if s.ratcheted != nil {
		c.warnings = append(c.warnings, s.ratcheted(obj, old, errs)...)
	}
	if errs = c.unexcused(errs, obj, old); len(errs) > 0 {
		return nil, refusal(r, invalid(c.kind, c.req.Name, errs))
	}
	if sentStatus && !c.finished(obj, old) { // as on the next read
		c.applyDefaults(obj)
	}
	if c.req.Subresource == subScale {
		r = c.admissionRequest(client.Update, c.scaleOf(obj), c.scaleOf(old))
	}
	if !c.admitted {
		if err := c.validate(ctx, r); err != nil {
			c.warn(nil, obj, old)
			return nil, err
		}
	}
	c.warn(r.Warnings, obj, old)
	return obj, nil
}

// checkVersion rejects an update whose resourceVersion is stale, or missing where the kind requires one.
func (c *call) checkVersion(obj, old kind.Instance) error {
	if obj.GetResourceVersion() == "0" { // names no version
		obj.SetResourceVersion("")
	}
	if rv := obj.GetResourceVersion(); rv != "" && rv != old.GetResourceVersion() {
		if _, err := client.ParseRevision(rv); err != nil {
			return badRequest("%v", err)
		}
		c.owners(obj, afterAdmission)
		return conflict(c.kind, c.req.Name, "%s", textModified)
	}
	replaces := (c.req.Verb == client.Update || c.req.Verb == client.Patch) && c.req.Subresource != subScale
	if obj.GetResourceVersion() == "" && replaces && needsVersion(c.kind) {
		c.owners(obj, afterAdmission)
		return apierrors.NewInvalid(schema.GroupKind{Group: c.kind.Group, Kind: c.kind.Plural}, c.req.Name, field.ErrorList{
			field.Invalid(metadataPath.Child("resourceVersion"), 0, "must be specified for an update")})
	}
	return nil
}

// needsVersion reports whether an update must have a resourceVersion. Only some kinds of Kubernetes allow one without.
func needsVersion(k *kind.Kind) bool {
	t := k.GoType()
	builtIn := t.Kind() == reflect.Pointer && strings.HasPrefix(t.Elem().PkgPath(), "k8s.io/api/")
	return k.NeedsVersion || !builtIn
}

// carryOver keeps what an update may leave out or may not change.
func (c *call) carryOver(obj, old kind.Instance, whole bool) {
	obj.SetName(old.GetName())
	obj.SetNamespace(old.GetNamespace())
	obj.SetResourceVersion(old.GetResourceVersion())
	obj.SetGeneration(old.GetGeneration())
	obj.SetSelfLink("")
	keepTrace(obj, old)
	if obj.GetUID() == "" {
		obj.SetUID(old.GetUID())
	}
	if created := old.GetCreationTimestamp(); !created.IsZero() {
		obj.SetCreationTimestamp(created)
	}
	if whole && c.kind.Status {
		c.kind.KeepStatus(obj, old)
	}
}

// keepDeletion keeps an update from undoing a delete. The field manager tracks these fields as the client sent them.
func keepDeletion(obj, old kind.Instance) {
	if at := old.GetDeletionTimestamp(); !at.IsZero() {
		obj.SetDeletionTimestamp(at.DeepCopy())
	}
	if g := old.GetDeletionGracePeriodSeconds(); obj.GetDeletionGracePeriodSeconds() == nil && g != nil {
		seconds := *g
		obj.SetDeletionGracePeriodSeconds(&seconds)
	}
}

// finished reports whether a change took away the last thing that kept a deleted object.
func (c *call) finished(obj, old kind.Instance) bool {
	if old.GetDeletionTimestamp() == nil || len(obj.GetFinalizers()) > 0 || strategyOf(c.kind).keeps(obj) {
		return false
	}
	grace := old.GetDeletionGracePeriodSeconds()
	return grace == nil || *grace == 0
}
