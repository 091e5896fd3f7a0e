package apiserver

import (
	"cmp"
	"context"
	"maps"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/internal/fieldmanager"
	"github.com/keelson-dev/keelson/apiserver/internal/objectmeta"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/apiserver/packed"
)

// manager is who the managed fields say has written. A caller in this process that names nobody is known by the last part of
// its user name: system:serviceaccount:kube-system:deployment-controller writes as deployment-controller.
func (c *call) manager() string {
	if c.req.FieldManager != "" {
		return c.req.FieldManager
	}
	name := c.user.Name
	return fieldmanager.Name(name[strings.LastIndexByte(name, ':')+1:])
}

// checkOptions validates what a write says about itself.
func (c *call) checkOptions(verb client.Verb) error {
	var errs field.ErrorList
	options := ""
	switch verb {
	case client.Create:
		options = "CreateOptions"
		errs = metavalidation.ValidateCreateOptions(&metav1.CreateOptions{FieldManager: c.req.FieldManager, FieldValidation: c.req.FieldValidation})
	case client.Update:
		options = "UpdateOptions"
		errs = metavalidation.ValidateUpdateOptions(&metav1.UpdateOptions{FieldManager: c.req.FieldManager, FieldValidation: c.req.FieldValidation})
	case client.Patch:
		options = "PatchOptions"
		o := metav1.PatchOptions{FieldManager: c.req.FieldManager, FieldValidation: c.req.FieldValidation}
		if c.req.Force {
			o.Force = &c.req.Force
		}
		errs = metavalidation.ValidatePatchOptions(&o, c.req.PatchType)
	}
	if len(errs) == 0 {
		return nil
	}
	return apierrors.NewInvalid(schema.GroupKind{Group: metav1.GroupName, Kind: options}, "", errs)
}

// manage settles who manages obj's fields after this write over old. What the server does to an object by itself, such as
// binding a pod, has no manager, as upstream; what an apply and a scale do is settled before.
func (c *call) manage(ctx context.Context, obj, old kind.Instance) {
	switch {
	case c.applied, c.req.Subresource == subScale:
	case c.req.Subresource == subBinding:
		obj.SetManagedFields(old.GetManagedFields())
	case old != nil && c.mayTakeLists(obj):
		c.cache.fields.UpdateByGoValues(ctx, c.kind, c.req.Subresource, old, obj, c.manager())
	default:
		c.cache.fields.Update(ctx, c.kind, c.req.Subresource, old, obj, c.manager())
	}
}

// encode gives the object in the stored version, and its stored form, which is nil when it is old's but for the times of managed
// fields: a write that says what is there already changes nothing. An object that is too large with its managed fields goes
// without, as upstream. See differsOnceRead for differs.
func (c *call) encode(ctx context.Context, old *entry, obj kind.Instance, differs bool) (kind.Instance, []byte, error) {
	entries := objectmeta.ManagedFields(obj)
	changed := old == nil || differs || differ(obj, old.obj)
	if !changed {
		if before := objectmeta.ManagedFields(old.obj); fieldmanager.SameButTime(entries, before) {
			objectmeta.SetManagedFields(obj, before)
			stored, raw, err := c.encodeAs(ctx, old, obj)
			if err != nil {
				return nil, nil, err
			}
			if packed.Equal(old.raw, raw) {
				return stored, nil, nil
			}
			if sameTimes(entries, before) || c.kind.Custom != nil && sameAsRead(obj, old.obj) {
				return stored, raw, c.checkStored(old, raw)
			}
			objectmeta.SetManagedFields(obj, entries)
		}
	}
	stored, raw, err := c.encodeAs(ctx, old, obj)
	if err != nil {
		return nil, nil, err
	}
	if (!changed || differs && c.kind != c.kind.Stored()) && packed.Equal(old.raw, raw) {
		return stored, nil, nil
	}
	if err = c.checkStored(old, raw); err == nil || len(entries) == 0 || c.applied {
		return stored, raw, err
	}
	obj.SetManagedFields(nil)
	if stored, raw, err = c.encodeAs(ctx, old, obj); err != nil {
		return nil, nil, err
	}
	if !changed && packed.Equal(old.raw, raw) {
		return stored, nil, nil
	}
	return stored, raw, c.checkStored(old, raw)
}

// sameAsRead reports whether obj, which has no resourceVersion, equals old. Its stored form differs even so if its CRD has gained a default.
func sameAsRead(obj, old kind.Instance) bool {
	old = kind.Shallow(old)
	old.SetResourceVersion("")
	return kind.Same(obj, old)
}

// differ sees most changes without an encoding: those of metadata, and those that are counted.
func differ(obj, old kind.Instance) bool {
	return obj.GetGeneration() != old.GetGeneration() || !maps.Equal(obj.GetAnnotations(), old.GetAnnotations()) || !maps.Equal(obj.GetLabels(), old.GetLabels())
}

func (c *call) encodeAs(ctx context.Context, old *entry, obj kind.Instance) (kind.Instance, []byte, error) {
	stored, err := c.stored(ctx, obj)
	if err != nil {
		return nil, nil, err
	}
	if old != nil && old.stored != nil && old.stored.obj != nil { // it is nil if it cannot be converted
		stored = c.keepUnwritten(old, obj, c.keepUnchangedSpec(ctx, old, stored))
	}
	if c.hold != nil {
		c.encoded = nil
		raw, err := c.hold.encode(ctx, stored)
		return stored, raw, err
	}
	if raw := c.encoded; raw != nil {
		c.encoded = nil
		return stored, raw, nil
	}
	raw, err := c.cache.kind.Encode(stored)
	if err != nil {
		return nil, nil, apierrors.NewInternalError(err)
	}
	if k := c.cache.kind; k.Custom != nil { // Decoding prunes and defaults it, which may change what was written.
		if stored, err = k.Decode(raw); err != nil {
			return nil, nil, badRequest("%v", err)
		}
		if k.Default != nil {
			k.Default(stored)
		}
	}
	return stored, raw, nil
}

func (s *Server) checkSize(raw []byte) error {
	if limit := cmp.Or(s.cfg.MaxObjectBytes, maxObjectBytes); len(raw) > limit {
		return tooLarge(len(raw), limit)
	}
	return nil
}

// sameTimes compares the times of entries that are the same otherwise.
func sameTimes(a, b []metav1.ManagedFieldsEntry) bool {
	for i := range a {
		if !a[i].Time.Equal(b[i].Time) {
			return false
		}
	}
	return true
}
