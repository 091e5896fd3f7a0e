package apiserver

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"strconv"
	"strings"
	"sync"
	"uuid"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/api/validation/path"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/rand"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/internal/twins"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/seeded"
)

// Names made from generateName: a base of at most maxNameBase characters and randomSuffix random ones.
const (
	randomSuffix     = 5
	maxNameBase      = 63 - randomSuffix
	maxGenerateTries = 8
)

var metadataPath = field.NewPath("metadata")

// createFrom creates what make answers, which is asked again when a generated name or a claim was taken.
func (c *call) createFrom(ctx context.Context, make func() (kind.Instance, error)) (*client.Response, error) {
	generated := 0
	for {
		c.warnings, c.beside, c.encoded, c.raced = nil, nil, nil, false
		obj, err := make()
		if err != nil {
			return nil, err
		}
		if obj, err = c.newObject(ctx, obj); err != nil {
			return nil, err
		}
		name, generateName := obj.GetName(), obj.GetGenerateName()
		c.noteTrace(ctx, obj, nil)
		stored, err := c.store(ctx, nil, obj)
		if err == nil {
			return &client.Response{Object: stored, Created: true}, nil
		}
		if errors.Is(err, errExists) {
			if generated++; c.req.Name == "" && generated < maxGenerateTries {
				continue
			}
			c.raced = true
			return nil, c.exists(name, generateName)
		}
		if retry, err := c.again(ctx, err); !retry {
			return nil, err
		}
	}
}

// exists is what the client hears when the name is taken.
func (c *call) exists(name, generateName string) error {
	if generateName != "" {
		return apierrors.NewGenerateNameConflict(c.kind.GroupResource(), name, 1)
	}
	err := apierrors.NewAlreadyExists(c.kind.GroupResource(), name)
	if e := c.cache.get(c.cache.key(c.req.Namespace, name)); e != nil && e.obj.GetDeletionTimestamp() != nil {
		err.ErrStatus.Message = "object is being deleted: " + err.ErrStatus.Message
	}
	return err
}

// newObject takes the client's object through the pipeline, up to the store.
func (c *call) newObject(ctx context.Context, obj kind.Instance) (kind.Instance, error) {
	keepTrace(obj, nil)
	if err := c.admitObject(ctx, obj, nil); err != nil {
		return nil, err
	}
	var sent kind.Instance
	if c.server.exceptions != nil {
		sent = kind.Shallow(obj)
	}
	withStatus := c.defaultNew(ctx, obj)
	if c.kind.Terminating {
		return nil, apierrors.NewForbidden(c.kind.GroupResource(), obj.GetName(), errors.New("create not allowed while custom resource definition is terminating"))
	}
	r := c.admissionRequest(client.Create, obj, nil)
	if err := c.mutateNew(ctx, r, withStatus); err != nil {
		return nil, err
	}
	obj = r.Object
	defaulted := c.prepareNew(r, obj)
	c.amend(obj, sent, nil)
	return obj, c.validateNew(ctx, r, obj, defaulted)
}

// defaultNew clears what a client may not set, applies defaults and tracks the fields. If it drops a status, it returns a copy with it.
func (c *call) defaultNew(ctx context.Context, obj kind.Instance) (withStatus kind.Instance) {
	obj.SetNamespace(c.req.Namespace)
	c.trace.begin(c.kind, obj)
	obj.SetUID("") // given after the plugins, as upstream
	obj.SetCreationTimestamp(metav1.Time{})
	if c.req.Verb != client.Update { // The field manager of an update sees these fields.
		undelete(obj)
	}
	obj.SetSelfLink("")
	if s := strategyOf(c.kind); c.kind.Status && !s.createsStatus && !s.asSent {
		if c.kind.Hub != nil { // The field manager sees the annotations that conversion derives from the status.
			c.applyDefaults(obj)
		}
		withStatus = kind.Shallow(obj)
		undelete(withStatus)
		clearStatus(obj)
	}
	c.applyDefaults(obj)
	c.owners(obj, beforeAdmission)
	if !c.applied {
		c.cache.fields.Update(ctx, c.kind, "", nil, obj, c.manager())
	}
	undelete(obj)
	c.trace.tell(client.Step{Stage: stageDefault}, obj)
	return withStatus
}

// mutateNew runs mutating admission on r.Object. A webhook or a policy may set no more than the client could.
func (c *call) mutateNew(ctx context.Context, r *admission.Request, withStatus kind.Instance) error {
	if withStatus != nil {
		r.AsSent = func() kind.Instance { return c.asSent(r.Object, withStatus) }
	}
	sent := r.Object
	obj, err := c.mutate(ctx, r)
	if err != nil {
		return err
	}
	if obj != sent && withStatus != nil {
		clearStatus(obj)
	}
	if err := c.keepNamespace(obj); err != nil || c.req.Verb == client.Create {
		return refusal(r, err)
	}
	if obj.GetName() == "" && obj.GetGenerateName() != "" { // Only a create generates a name.
		return refusal(r, apierrors.NewInternalError(errors.New("metadata.name was not generated")))
	}
	undelete(obj) // kube-apiserver clears these fields before admission for a create, and after it for an update.
	return refusal(r, dropVersion(obj))
}

// prepareNew fills in what the server chooses. It reports whether it has applied the defaults.
func (c *call) prepareNew(r *admission.Request, obj kind.Instance) (defaulted bool) {
	s := strategyOf(c.kind)
	defaulted = obj.GetName() != "" || !s.defaultsLate
	if c.kind.CountsGeneration() {
		obj.SetGeneration(1)
	}
	given, _ := r.Memory[seeded.Identity{}].(seeded.Identity)
	identify(obj, given, s)
	c.owners(obj, afterAdmission)
	if defaulted {
		c.applyDefaults(obj)
	}
	if c.kind.Status && s.asSent { // A default of the status applies once the object is stored.
		clearStatus(obj)
	}
	if c.kind.Prepare != nil {
		c.kind.Prepare(obj, nil)
	}
	c.trace.tell(client.Step{Stage: stagePrepare}, obj)
	return defaulted
}

// validateNew runs the kind's validation, then validating admission.
func (c *call) validateNew(ctx context.Context, r *admission.Request, obj kind.Instance, defaulted bool) error {
	if errs := checkSizes(obj); len(errs) > 0 {
		return invalid(c.kind, obj.GetName(), errs)
	}
	like, known := c.judged(obj)
	if !known {
		errs := validation.ValidateObjectMetaAccessor(obj, c.kind.Namespaced, c.nameRule(), metadataPath)
		if c.kind.Validate != nil {
			errs = merge(errs, c.kind.Validate(obj, nil))
		}
		if errs = c.unexcused(errs, obj, nil); len(errs) > 0 {
			return refusal(r, invalid(c.kind, obj.GetName(), errs))
		}
	}
	if !defaulted {
		c.applyDefaults(obj)
	}
	r.Name = cmp.Or(r.Name, obj.GetName())
	if err := c.validate(ctx, r); err != nil {
		c.warn(nil, obj, nil)
		return err
	}
	if known {
		c.warnings = append(c.warnings, r.Warnings...)
	} else if c.warn(r.Warnings, obj, nil); len(c.warnings) == len(r.Warnings) {
		c.server.verdicts.note(like)
	}
	if revision, err := strconv.ParseUint(obj.GetResourceVersion(), 10, 64); err == nil && revision != 0 && !c.req.DryRun { // upstream's storage says so, which a dry run does not reach
		return badRequest("resourceVersion should not be set on objects to be created")
	}
	return nil
}

func undelete(obj kind.Instance) {
	obj.SetDeletionTimestamp(nil)
	obj.SetDeletionGracePeriodSeconds(nil)
}

// judged reports whether an object like this new one was found to be in order. The object is encoded for that, which is kept for the store.
func (c *call) judged(obj kind.Instance) (likeness, bool) {
	if !c.kind.Protobuf() { // JSON gets no verdict, and must be encoded after Reread, which may add defaults.
		return likeness{}, false
	}
	if c.kind.Alike == nil || c.kind != c.cache.kind || obj.GetResourceVersion() != "" || obj.GetSelfLink() != "" { // The store clears those two.
		return likeness{}, false
	}
	raw, err := c.kind.Encode(obj)
	if err != nil {
		return likeness{}, false // the store's turn comes
	}
	c.encoded = raw
	return c.server.verdicts.known(c.kind, obj, raw)
}

// identify gives a new object what makes it one of its own. given is empty except in tests with a seed.
func identify(obj kind.Instance, given seeded.Identity, s strategy) {
	if obj.SetUID(types.UID(given.UID)); given.UID == "" {
		obj.SetUID(types.UID(uuid.NewV4().String()))
	}
	obj.SetCreationTimestamp(now())
	switch base := obj.GetGenerateName(); {
	case obj.GetName() != "" || base == "":
	case s.noSuffix:
		obj.SetName(base)
	default:
		obj.SetName(base[:min(len(base), maxNameBase)] + cmp.Or(given.Suffix, rand.String(randomSuffix)))
	}
}

func (c *call) applyDefaults(obj kind.Instance) {
	if c.kind.Default != nil {
		c.kind.Default(obj)
	}
}

// warn keeps the warnings of the last attempt. A valid object gets them even if admission rejects it.
func (c *call) warn(fromAdmission []string, obj, old kind.Instance) {
	c.warnings = append(c.warnings, fromAdmission...)
	warnings := c.kind.Warnings
	switch c.req.Subresource {
	case "", subScale:
	case subStatus:
		warnings = c.kind.StatusWarnings
	default:
		return
	}
	if warnings != nil {
		c.warnings = append(c.warnings, warnings(obj, old)...)
	}
}

// nameRule is what a name must be.
func (c *call) nameRule() validation.ValidateNameFunc {
	rule, s := c.kind.NameRule, strategyOf(c.kind)
	switch {
	case rule == nil && s.pathNames:
		return path.ValidatePathSegmentName
	case rule == nil:
		return validation.NameIsDNSSubdomain
	case s.noSuffix:
		return func(name string, _ bool) []string { return rule(name) }
	}
	return func(name string, prefix bool) []string {
		if prefix && len(name) > 1 && strings.HasSuffix(name, "-") { // The prefix of a generated name may end in a dash. This is how apimachinery masks it.
			name = name[:len(name)-2] + "a"
		}
		return rule(name)
	}
}

// merge adds the kind's findings to the general ones, each once.
func merge(general, own field.ErrorList) field.ErrorList {
	if len(general) == 0 || len(own) > maxErrors { // Formatting thousands of errors costs more than a repeated one, if it is shown.
		return append(general, own...)
	}
	said := make(map[string]bool, len(general))
	for _, e := range general {
		said[e.Error()] = true
	}
	for _, e := range own {
		if !said[e.Error()] {
			general = append(general, e)
		}
	}
	return general
}

// maxMetaBytes bounds labels and finalizers, as annotations are bounded by validation: each of them costs a rule's
// evaluation, and every reader pays for them.
const maxMetaBytes = validation.TotalAnnotationSizeLimitB

// checkSizes finds metadata that is too large to be looked at in detail.
func checkSizes(obj metav1.Object) (errs field.ErrorList) {
	size := 0
	for k, v := range obj.GetLabels() {
		size += len(k) + len(v)
	}
	if size > maxMetaBytes {
		errs = append(errs, field.TooLong(metadataPath.Child("labels"), "", maxMetaBytes))
	}
	size = 0
	for _, f := range obj.GetFinalizers() {
		size += len(f) + 1
	}
	if size > maxMetaBytes {
		errs = append(errs, field.TooLong(metadataPath.Child("finalizers"), "", maxMetaBytes))
	}
	return errs
}

// checkMeta validates what an update does to the metadata.
func checkMeta(obj, old metav1.Object) field.ErrorList {
	if errs := checkSizes(obj); len(errs) > 0 {
		return errs
	}
	if keepsMeta(obj, old) {
		errs := metavalidation.ValidateManagedFields(obj.GetManagedFields(), metadataPath.Child("managedFields"))
		if now := obj.GetAnnotations(); addsKey(now, old.GetAnnotations()) || validation.ValidateAnnotationsSize(now) != nil {
			errs = append(validation.ValidateAnnotations(now, metadataPath.Child("annotations")), errs...)
		}
		if now := obj.GetLabels(); !maps.Equal(now, old.GetLabels()) {
			errs = append(metavalidation.ValidateLabels(now, metadataPath.Child("labels")), errs...)
		}
		return errs
	}
	return append(validation.ValidateObjectMetaAccessorUpdate(obj, old, metadataPath),
		validation.ValidateFinalizers(obj.GetFinalizers(), metadataPath.Child("finalizers"))...)
}

func addsKey(now, before map[string]string) bool {
	for k := range now {
		if _, known := before[k]; !known {
			return true
		}
	}
	return false
}

var sameMeta = sync.OnceValue(twins.For[metav1.ObjectMeta])

// keepsMeta reports whether an update changes no metadata but labels, annotations and what the server counts: the rest was found valid before.
func keepsMeta(obj, old metav1.Object) bool {
	now, before := kind.MetaOf(obj), kind.MetaOf(old)
	if now == nil || before == nil {
		return false
	}
	like := *before
	like.Labels, like.Annotations, like.ManagedFields = now.Labels, now.Annotations, now.ManagedFields
	like.ResourceVersion, like.Generation = now.ResourceVersion, now.Generation
	return sameMeta()(now, &like)
}
