package fake

import (
	"context"
	"fmt"
	"path"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/collection/syncmap"
)

// rules are the lenient rules and the waivers of one server. Its exported methods are the pipeline's hooks, which see every write,
// whoever makes it. admission.go has the rules that concern other objects and deletion.
type rules struct {
	strict         bool
	countsVersions bool // each object counts its own resource versions

	unvalidated    map[schema.GroupKind]bool
	allUnvalidated bool

	uids syncmap.Map // of types.UID: those that an object has had, and so are not made up
}

func newRules(b *ClientBuilder) (*rules, error) {
	unvalidated, err := groupKinds(b.scheme, b.unvalidated)
	if err != nil {
		return nil, fmt.Errorf("WithoutValidation: %w", err)
	}
	return &rules{
		strict: b.strict, countsVersions: !b.strict && !b.globalVersions, unvalidated: unvalidated, allUnvalidated: b.allUnvalidated,
	}, nil
}

func (r *rules) waives(k *kind.Kind) bool {
	return r.allUnvalidated || r.unvalidated[k.GroupVersionKind().GroupKind()]
}

// Old gives a fixture its defaults, so that they do not count as a change, and takes over a UID or a creation time that is made up.
func (r *rules) Old(k *kind.Kind, sent, stored kind.Instance) kind.Instance {
	if r.strict {
		return stored
	}
	old := k.Copy(stored)
	if k.Default != nil {
		k.Default(old)
	}

	if _, known := r.uids.Load(sent.GetUID()); !known && sent.GetUID() != "" { // A known UID is still a precondition.
		old.SetUID(sent.GetUID())
	}
	if created := sent.GetCreationTimestamp(); !created.IsZero() {
		old.SetCreationTimestamp(created)
	}
	return old
}

// Amend keeps the metadata that a write makes up, and keeps a derived kind's status from counting for the generation.
func (r *rules) Amend(k *kind.Kind, obj, sent, old kind.Instance) {
	if r.strict {
		return
	}
	var generation int64
	if old != nil {
		generation = old.GetGeneration()
	}

	// A test that omits WithStatusSubresource rarely means that the CRD has none.
	if old != nil && isDerived(k) && k.With(kind.Strategy{Status: true}).SameSpec(obj, old) {
		obj.SetGeneration(generation)
	}
	if sent.GetGeneration() > generation {
		obj.SetGeneration(sent.GetGeneration())
	}

	if created := sent.GetCreationTimestamp(); old == nil && !created.IsZero() {
		obj.SetCreationTimestamp(created)
	}
	if _, known := r.uids.Load(sent.GetUID()); old == nil && !known && sent.GetUID() != "" {
		obj.SetUID(sent.GetUID())
	}
}

// recordUID is an admission plugin's check of a valid write.
func (r *rules) recordUID(_ context.Context, req *admission.Request) error {
	if req.Object != nil && req.Subresource == "" && !req.DryRun {
		r.uids.Store(req.Object.GetUID(), true)
	}
	return nil
}

// Unexcused drops the errors that are waived, that the stored object has too, and those about incomplete owner references.
func (r *rules) Unexcused(k *kind.Kind, errs field.ErrorList, obj, old kind.Instance) field.ErrorList {
	switch {
	case r.waives(k) && isAddressable(obj.GetName()):
		return nil
	case r.strict:
		return errs
	}
	before := errorsOf(k, old)
	return slices.DeleteFunc(errs, func(e *field.Error) bool {
		return isIncompleteOwner(e) || slices.ContainsFunc(before, func(b *field.Error) bool { return sameError(e, b) })
	})
}

// isAddressable reports whether a URL can name the object.
func isAddressable(name string) bool { return name != "" && len(content.IsPathSegmentName(name)) == 0 }

// errorsOf returns what is wrong with a stored object, which may be nil: as a new one, and in a write that changes nothing.
func errorsOf(k *kind.Kind, old kind.Instance) field.ErrorList {
	if old == nil {
		return nil
	}
	errs := validation.ValidateObjectMetaAccessor(old, k.Namespaced, validation.NameIsDNSSubdomain, field.NewPath("metadata"))
	if k.Validate != nil {
		errs = slices.Concat(errs, k.Validate(old, nil), k.Validate(old, old))
	}
	if k.ValidateStatus != nil {
		errs = append(errs, k.ValidateStatus(old, old)...)
	}
	return errs
}

// sameError compares the values too, so that one invalid value does not excuse another.
func sameError(a, b *field.Error) bool {
	sameRule := a.Type == b.Type && a.Field == b.Field && a.Detail == b.Detail
	return sameRule && reflect.DeepEqual(a.BadValue, b.BadValue)
}

// isIncompleteOwner reports whether an owner reference lacks what a fixture or a typed object need not have.
func isIncompleteOwner(e *field.Error) bool {
	mayLack := slices.Contains([]string{".uid", ".kind", ".apiVersion"}, path.Ext(e.Field))
	return mayLack && e.Type == field.ErrorTypeRequired && strings.HasPrefix(e.Field, "metadata.ownerReferences")
}

// NextVersion counts as controller-runtime's fake client does: 1, 2 for a new object, and 999, 1000 for a fixture.
func (r *rules) NextVersion(previous string) string {
	if !r.countsVersions {
		return ""
	}
	n, _ := strconv.ParseUint(previous, 10, 64) // Without a number, the count begins again.
	return strconv.FormatUint(n+1, 10)
}
