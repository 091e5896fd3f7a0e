package apiserver

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"

	jsonpatch "github.com/evanphx/json-patch/v5"
	jsonpatch4 "gopkg.in/evanphx/json-patch.v4"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/mergepatch"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
	"k8s.io/apimachinery/pkg/util/validation/field"
	kjson "sigs.k8s.io/json"

	"github.com/keelson-dev/keelson/apiserver/client"
	kjsonpatch "github.com/keelson-dev/keelson/apiserver/internal/jsonpatch"
	"github.com/keelson-dev/keelson/apiserver/internal/mismatch"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// maxPatchOperations bounds a JSON patch, as kube-apiserver does.
const maxPatchOperations = 10_000

// maxMergeSteps bounds a strategic merge, which searches a whole list for each item that it merges or sorts.
const maxMergeSteps = 16 << 20

// patcher makes a patched JSON document. sample is the Go type that a strategic merge reads its rules from.
type patcher func(document []byte, sample any) ([]byte, error)

func (c *call) patch(ctx context.Context) (*client.Response, error) {
	if c.req.PatchType == types.ApplyYAMLPatchType {
		return c.apply(ctx)
	}
	if c.req.PatchType == types.MergePatchType && c.kind.IsDynamic() {
		if patch := plainJSON(c.req.PatchData); patch != nil {
			return c.modify(ctx, func(old kind.Instance) (kind.Instance, error) {
				document, err := mergePlain(old, patch)
				if err != nil {
					return nil, err
				}
				return c.decodePatched(ctx, c.kind, document, func() ([]byte, error) { return mergePlain(old, nil) })
			})
		}
	}
	apply, err := c.safePatcher(ctx)
	if err != nil {
		return nil, err
	}
	var named excerpt
	if c.req.PatchType != types.JSONPatchType && !c.kind.IsDynamic() && !c.rewritesRawJSON() {
		named = excerptOf(c.req.PatchData, c.kind.GoType().Elem())
	}
	return c.modify(ctx, func(old kind.Instance) (kind.Instance, error) {
		part, rest := old, kind.Instance(nil)
		if len(named.fields) > 0 {
			rest = kind.Shallow(old)
			part = named.take(c.kind, rest)
		}
		document, err := c.kind.EncodeJSON(part)
		if err != nil {
			return nil, err
		}
		result, err := apply(document, c.kind.New())
		if err != nil {
			return nil, err
		}
		patched, err := c.decodePatched(ctx, c.kind, result, func() ([]byte, error) { return document, nil })
		if err != nil || rest == nil {
			return patched, err
		}
		managers := rest.GetManagedFields() // whose sets of fields nobody writes to
		rest.SetManagedFields(nil)
		obj := c.kind.Copy(rest)
		obj.SetManagedFields(slices.Clone(managers))
		named.put(obj, patched)
		c.kind.Stamp(obj)
		return obj, nil
	})
}

// rewritesRawJSON reports whether a patch encodes the kind's RawExtension fields again, even if it does not name them. As in kube-apiserver,
// one that loses its white space or the order of its keys has then changed, which an immutable field must not. Merge patches from this
// process leave them alone, so that controllers can always remove finalizers and owners.
func (c *call) rewritesRawJSON() bool {
	return strategyOf(c.kind).rewritesRawJSON && (c.req.WantForms || c.req.PatchType == types.StrategicMergePatchType)
}

func (c *call) patchScale(ctx context.Context) (*client.Response, error) {
	if c.req.PatchType == types.ApplyYAMLPatchType {
		return c.applyScale(ctx)
	}
	apply, err := c.safePatcher(ctx)
	if err != nil {
		return nil, err
	}
	return c.rescale(ctx, func(old *autoscalingv1.Scale) (*autoscalingv1.Scale, error) {
		document, err := json.Marshal(old)
		if err != nil {
			return nil, err
		}
		if document, err = apply(document, autoscalingv1.Scale{}); err != nil {
			return nil, err
		}
		scale, err := c.decodePatched(ctx, c.kind.Sent(subScale), document, nil)
		if err != nil {
			return nil, err
		}
		return scale.(*autoscalingv1.Scale), nil
	})
}

// decodePatched reads the patched document, as strictly as the client asked. original is as for admitDocument.
func (c *call) decodePatched(ctx context.Context, k *kind.Kind, document []byte, original func() ([]byte, error)) (kind.Instance, error) {
	if err := c.admitDocument(ctx, document, k.GoType(), original); err != nil {
		return nil, err
	}
	if bytes.Contains(c.req.PatchData, []byte("apiVersion")) && c.req.PatchType != types.StrategicMergePatchType {
		var head metav1.TypeMeta
		if json.Unmarshal(document, &head) == nil && head.APIVersion == "" {
			return nil, badRequest("patch %s: apiVersion may not be removed", c.kind)
		}
	}
	obj, err := k.DecodeRequest(document, c.req.FieldValidation != metav1.FieldValidationIgnore)
	var strict *kind.StrictError
	var wrong *mismatch.Error
	switch {
	case errors.As(err, &strict):
	case errors.As(err, &wrong):
		return nil, invalid(c.kind, c.req.Name, wrong.Fields)
	case errors.Is(err, kind.ErrWrongKind):
		return nil, badRequest("patch %s: apiVersion and kind may not be changed: %v", c.kind, err)
	case err != nil:
		return nil, invalidPatch(document, err)
	}
	if c.req.FieldValidation != metav1.FieldValidationIgnore {
		problems := slices.Clone(c.sloppy)
		if strict != nil {
			problems = append(problems, strict.Problems...)
		}
		switch {
		case len(problems) == 0:
		case c.req.FieldValidation == metav1.FieldValidationWarn:
			c.ignored = c.ignored[:0]
			for _, p := range problems {
				c.ignored = append(c.ignored, p.Error())
			}
		default:
			return nil, invalidPatch(document, runtime.NewStrictDecodingError(problems))
		}
	}
	if errs := k.Lacking(document, c.req.Subresource); len(errs) > 0 {
		return nil, invalid(c.kind, c.req.Name, errs)
	}
	return obj, c.agree(obj)
}

// invalidPatch says what is wrong with the outcome of a patch, as upstream.
func invalidPatch(document []byte, err error) error {
	return apierrors.NewInvalid(schema.GroupKind{}, "", field.ErrorList{field.Invalid(field.NewPath("patch"), string(shorten(document)), shortened(err.Error(), maxDetail))})
}

// proofread checks that the patch is what its type says, and finds what is wrong with how it is written: keys that are there twice, and
// parts of operations that nobody knows.
func (c *call) proofread() error {
	var into any = &map[string]any{}
	if c.req.PatchType == types.JSONPatchType {
		into = &[]operation{}
	}
	problems, err := kjson.UnmarshalStrict(c.req.PatchData, into)
	if err != nil {
		return badRequest("error decoding patch: %v", err)
	}
	if c.req.FieldValidation == metav1.FieldValidationIgnore {
		return nil
	}
	for i, p := range problems {
		if c.req.PatchType == types.JSONPatchType {
			problems[i] = fmt.Errorf("json patch %w", p)
		}
	}
	c.sloppy = problems
	return nil
}

// operation is one step of a JSON patch.
type operation struct {
	Op    string `json:"op"`
	Path  string `json:"path"`
	From  string `json:"from"`
	Value any    `json:"value"`
}

// maxPatchWork bounds the bytes that are read when a document is decoded anew at each level, as the patch libraries do.
const maxPatchWork = 64 << 20

// safePatcher is patcher behind what the libraries of patches do not check: depth, and types that they take for granted.
func (c *call) safePatcher(ctx context.Context) (patcher, error) {
	if size := c.server.sizes.JSON(c.req.PatchData, nil); size.Nested(size.Depth) > maxPatchWork {
		return nil, badRequest("the patch is nested %d deep, too much for its %d bytes", size.Depth, len(c.req.PatchData))
	}
	if !json.Valid(c.req.PatchData) {
		return nil, badRequest("invalid JSON patch")
	}
	if err := c.proofread(); err != nil {
		return nil, c.unlessMissing(ctx, err)
	}
	apply, err := c.patcher(ctx)
	if apierrors.IsUnsupportedMediaType(err) {
		return nil, err
	}
	if err != nil {
		return nil, c.unlessMissing(ctx, err)
	}
	return func(document []byte, sample any) (out []byte, err error) {
		defer func() {
			if v := recover(); v != nil {
				out, err = nil, badRequest("the patch does not fit the object: %v", v)
			}
		}()
		return apply(document, sample)
	}, nil
}

// unlessMissing returns an error about the content of a patch, or NotFound if the patch needs an object that does not exist.
// kube-apiserver checks only the syntax of a patch before it reads the object.
func (c *call) unlessMissing(ctx context.Context, err error) error {
	if c.req.PatchType == types.ApplyYAMLPatchType && c.req.Subresource == "" {
		return err
	}
	if _, missing := c.current(ctx); apierrors.IsNotFound(missing) {
		return missing
	}
	return err
}

// patcher reads the patch once; applying it may be repeated.
func (c *call) patcher(ctx context.Context) (patcher, error) {
	data := c.req.PatchData
	switch c.req.PatchType {
	case types.JSONPatchType:
		return c.jsonPatcher(ctx, data)
	case types.MergePatchType:
		return func(document []byte, _ any) ([]byte, error) {
			if err := c.chargeNested(ctx, document); err != nil {
				return nil, err
			}
			merge := jsonpatch.MergePatch
			if c.rewritesRawJSON() { // kube-apiserver's version is slower, and sorts the keys of each object that the patch goes into
				merge = jsonpatch4.MergePatch
			}
			out, err := merge(document, data)
			if err != nil {
				return nil, badRequest("merge patch: %v", err)
			}
			return out, nil
		}, nil
	case types.StrategicMergePatchType:
		if !c.kind.Protobuf() && c.req.Subresource != subScale {
			return nil, status(http.StatusUnsupportedMediaType, metav1.StatusReasonUnsupportedMediaType,
				"%s have no strategic merge: use a JSON patch or a merge patch", c.kind)
		}
		return func(document []byte, sample any) ([]byte, error) {
			if err := c.checkMerges(document, reflect.TypeOf(sample)); err != nil {
				return nil, err
			}
			out, err := strategicpatch.StrategicMergePatch(document, data, sample)
			if errors.Is(err, mergepatch.ErrNoListOfLists) || errors.Is(err, mergepatch.ErrPatchContentNotMatchRetainKeys) {
				return nil, status(http.StatusUnprocessableEntity, metav1.StatusReasonInvalid, "%v", err)
			}
			if err != nil {
				return nil, badRequest("%v", err)
			}
			return out, nil
		}, nil
	}
	return nil, status(http.StatusUnsupportedMediaType, metav1.StatusReasonUnsupportedMediaType,
		"the patch type %q is unknown: use %s, %s, %s or %s", c.req.PatchType, types.JSONPatchType, types.MergePatchType, types.StrategicMergePatchType, types.ApplyYAMLPatchType)
}

func (c *call) jsonPatcher(ctx context.Context, data []byte) (patcher, error) {
	patch, err := jsonpatch4.DecodePatch(data)
	if err != nil {
		return nil, unpatched(err)
	}
	if len(patch) > maxPatchOperations {
		return nil, apierrors.NewRequestEntityTooLargeError(
			fmt.Sprintf("The allowed maximum operations in a JSON patch is %d, got %d", maxPatchOperations, len(patch)))
	}
	return func(document []byte, _ any) ([]byte, error) {
		if err := charge(ctx, &c.paid.patching, kjsonpatch.Cost(document, patch)); err != nil {
			return nil, err
		}
		out, err := kjsonpatch.Apply(document, patch, max(2*maxObjectBytes, len(document)))
		if err != nil {
			return nil, unpatched(err)
		}
		return out, nil
	}, nil
}

// checkMerges rejects a strategic merge that would take too long. Only the lists that have a merge key count.
func (c *call) checkMerges(document []byte, of reflect.Type) error {
	patch := c.server.sizes.JSON(c.req.PatchData, of).Merges
	if patch.Lists == 0 {
		return nil
	}
	longest := int64(c.server.sizes.JSON(document, of).Merges.Longest)
	if items := int64(patch.Items) + longest; items*items+int64(patch.Lists-1)*longest*longest > maxMergeSteps {
		return status(http.StatusRequestEntityTooLarge, metav1.StatusReasonRequestEntityTooLarge,
			"the strategic merge patch has %d items in %d lists, too many to merge into lists of up to %d: use a JSON patch or a merge patch",
			patch.Items, patch.Lists, longest)
	}
	return nil
}

// chargeNested checks and charges a patch that the library applies by decoding both documents again at each level.
func (c *call) chargeNested(ctx context.Context, document []byte) error {
	patch := c.server.sizes.JSON(c.req.PatchData, nil)
	work := patch.Nested(patch.Depth) + c.server.sizes.JSON(document, nil).Nested(patch.Depth)
	if work > maxPatchWork {
		return badRequest("the patch is nested %d deep, too much for an object of %d bytes: use an update", patch.Depth, len(document))
	}
	return charge(ctx, &c.paid.patching, work)
}

// unpatched is the answer to a JSON patch whose operations don't apply: upstream's, which does not say why, and the reason beside it.
func unpatched(err error) error {
	status := apierrors.NewGenericServerResponse(http.StatusUnprocessableEntity, "", schema.GroupResource{}, "", "", 0, false)
	status.ErrStatus.Details.Causes = []metav1.StatusCause{{Type: metav1.CauseTypeFieldValueInvalid, Field: "patch", Message: shortened(err.Error(), maxDetail)}}
	return status
}

func shorten(data []byte) []byte {
	if len(data) > 128 {
		return append(bytes.Clone(data[:128]), "..."...)
	}
	return data
}
