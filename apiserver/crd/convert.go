package crd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"time"
	"uuid"

	registration "k8s.io/api/admissionregistration/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/hook"
	"github.com/keelson-dev/keelson/apiserver/internal/hookbody"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const (
	webhookTimeout  = 30 * time.Second
	maxWebhookBytes = 64 << 20 // of an answer
)

// ConversionReview is what a webhook is asked with and answers. The API has the same form as v1 and v1beta1.
type ConversionReview struct {
	metav1.TypeMeta `json:",inline"`

	Request  *ConversionRequest  `json:"request,omitempty"`
	Response *ConversionResponse `json:"response,omitempty"`
}

// ConversionRequest asks for objects in another version.
type ConversionRequest struct {
	UID               types.UID         `json:"uid"`
	DesiredAPIVersion string            `json:"desiredAPIVersion"`
	Objects           []json.RawMessage `json:"objects"`
}

// ConversionResponse has the converted objects, in the order of the request's.
type ConversionResponse struct {
	UID              types.UID         `json:"uid"`
	ConvertedObjects []json.RawMessage `json:"convertedObjects"`
	Result           metav1.Status     `json:"result"`
}

// converter converts between the versions of a definition.
type converter struct {
	definition *CustomResourceDefinition
	cfg        Config
}

// to returns the conversion of objects to a version, which also prunes them.
func (c converter) to(k *kind.Kind) func(context.Context, []kind.Instance) ([]kind.Instance, error) {
	return func(ctx context.Context, in []kind.Instance) ([]kind.Instance, error) {
		out, err := c.convert(ctx, k, in)
		for _, obj := range out {
			if k.Prune != nil {
				k.Prune(obj)
			}
		}
		return out, err
	}
}

// one is kind.Custom.Convert.
func (c converter) one(ctx context.Context, obj kind.Instance, to *kind.Kind) (kind.Instance, error) {
	out, err := c.convert(ctx, to, []kind.Instance{obj})
	if err != nil {
		return nil, err
	}
	return out[0], nil
}

// convert returns copies of objects in a version. Without a webhook, only their apiVersion changes.
func (c converter) convert(ctx context.Context, k *kind.Kind, in []kind.Instance) ([]kind.Instance, error) {
	conv := c.definition.Spec.Conversion
	out := make([]kind.Instance, len(in))
	var asked []kind.Instance
	for i, obj := range in {
		if conv != nil && conv.Strategy == WebhookConverter && obj.GetObjectKind().GroupVersionKind() != k.GroupVersionKind() && !isBlank(obj) {
			asked = append(asked, obj)
			continue
		}
		out[i] = k.Copy(obj)
		k.Stamp(out[i])
	}
	if len(asked) == 0 {
		return out, nil
	}
	converted, err := c.call(ctx, k, conv.Webhook, asked)
	if err != nil {
		return nil, err
	}
	for i := range out {
		if out[i] == nil {
			out[i], converted = converted[0], converted[1:]
		}
	}
	return out, nil
}

// isBlank reports whether an object has only its apiVersion and kind, as the one that field management starts from.
func isBlank(obj kind.Instance) bool {
	object := content(obj)
	return len(object) == 2 && object["apiVersion"] != nil && object["kind"] != nil
}

// call asks the webhook. Its errors have the texts of kube-apiserver.
func (c converter) call(ctx context.Context, k *kind.Kind, hook *WebhookConversion, in []kind.Instance) ([]kind.Instance, error) {
	if hook == nil || hook.ClientConfig == nil {
		return nil, errors.New("the definition names no webhook")
	}
	version := ""
	for _, v := range hook.ConversionReviewVersions {
		if v == "v1" || v == "v1beta1" {
			version = v
			break
		}
	}
	if version == "" {
		return nil, fmt.Errorf("the webhook understands none of ConversionReview v1, v1beta1, it has %v", hook.ConversionReviewVersions)
	}
	review := ConversionReview{
		TypeMeta: metav1.TypeMeta{APIVersion: Group + "/" + version, Kind: "ConversionReview"},
		Request: &ConversionRequest{
			UID: types.UID(uuid.NewV4().String()), DesiredAPIVersion: k.APIVersion(), Objects: make([]json.RawMessage, len(in)),
		},
		Response: &ConversionResponse{}, // Some webhooks fill this one in.
	}
	for i, obj := range in {
		data, err := json.Marshal(obj.(*unstructured.Unstructured).Object)
		if err != nil {
			return nil, err
		}
		review.Request.Objects[i] = data
	}
	from := in[0].GetObjectKind().GroupVersionKind()
	converted, err := c.post(ctx, hook.ClientConfig, review)
	if err != nil {
		return nil, fmt.Errorf("conversion webhook for %v failed: %w", from, err)
	}
	if len(converted) != len(in) {
		return nil, fmt.Errorf("conversion webhook for %v returned %d objects, expected %d", from, len(converted), len(in))
	}
	out := make([]kind.Instance, len(in))
	for i, was := range in {
		obj := &unstructured.Unstructured{}
		if err := obj.UnmarshalJSON(converted[i]); err != nil {
			return nil, err
		}
		if err := accept(k, i, obj, was); err != nil {
			return nil, fmt.Errorf("conversion webhook for %v returned %w", was.GetObjectKind().GroupVersionKind(), err)
		}
		if err := k.Custom.Malformed(obj); err != nil {
			return nil, err
		}
		out[i] = obj
	}
	return out, nil
}

// accept checks the object that a webhook has made of was, and restores its metadata.
func accept(k *kind.Kind, index int, obj *unstructured.Unstructured, was kind.Instance) error {
	switch got, want := obj.GroupVersionKind(), k.GroupVersionKind(); {
	case got.GroupVersion() != want.GroupVersion():
		return fmt.Errorf("invalid object at index %d: invalid groupVersion (expected %v, received %v)", index, want.GroupVersion(), got.GroupVersion())
	case got.Kind != want.Kind:
		return fmt.Errorf("invalid object at index %d: invalid kind (expected %v, received %v)", index, want.Kind, got.Kind)
	case obj.GetName() != was.GetName():
		return fmt.Errorf("invalid object: must have the same name: %v != %v", was.GetName(), obj.GetName())
	case obj.GetNamespace() != was.GetNamespace():
		return fmt.Errorf("invalid object: must have the same namespace: %v != %v", was.GetNamespace(), obj.GetNamespace())
	case obj.GetUID() != was.GetUID():
		return fmt.Errorf("invalid object: must have the same UID: %v != %v", was.GetUID(), obj.GetUID())
	}
	if err := restoreMetadata(obj.Object, content(was)); err != nil {
		return fmt.Errorf("invalid metadata: %w", err)
	}
	return nil
}

// restoreMetadata gives a converted object the metadata of the original, except for labels and annotations. Those are
// validated if the webhook has changed them.
func restoreMetadata(converted, original map[string]any) error {
	value, found := converted["metadata"]
	if !found {
		return errors.New("missing metadata in converted object")
	}
	returned, ok := value.(map[string]any)
	if !ok {
		return fmt.Errorf("invalid metadata of type %T in converted object", value)
	}
	meta := map[string]any{}
	if had, ok := original["metadata"].(map[string]any); ok {
		meta, _ = copyValue(had).(map[string]any)
	}
	for _, name := range []string{"labels", "annotations"} {
		if returned[name] == nil {
			delete(meta, name)
			continue
		}
		now, ok := returned[name].(map[string]any)
		if !ok {
			return fmt.Errorf("invalid metadata.%s of type %T in converted object", name, returned[name])
		}
		texts := make(map[string]string, len(now))
		for key, v := range now {
			if texts[key], ok = v.(string); !ok {
				return fmt.Errorf("metadata.%s[%s] must be a string, but is %T in converted object", name, key, v)
			}
		}
		var errs field.ErrorList
		switch before, _ := meta[name].(map[string]any); {
		case maps.Equal(now, before):
		case name == "labels":
			errs = metavalidation.ValidateLabels(texts, field.NewPath("metadata", "labels"))
		default:
			errs = apivalidation.ValidateAnnotations(texts, field.NewPath("metadata", "annotation")) // singular in kube-apiserver too
		}
		if len(errs) > 0 {
			return errs.ToAggregate()
		}
		meta[name] = now
	}
	converted["metadata"] = meta
	return nil
}

// post sends a review and returns the converted objects.
func (c converter) post(ctx context.Context, cc *WebhookClientConfig, review ConversionReview) ([]json.RawMessage, error) {
	body, err := json.Marshal(review)
	if err != nil {
		return nil, err
	}
	target := hook.TargetOf(&registration.WebhookClientConfig{URL: cc.URL, Service: (*registration.ServiceReference)(cc.Service), CABundle: cc.CABundle})
	ctx, cancel := context.WithTimeout(ctx, webhookTimeout)
	defer cancel()
	data, err := c.cfg.Hooks.Post(ctx, target, body, maxWebhookBytes)
	if err != nil {
		return nil, err
	}
	var answer ConversionReview
	if err := hookbody.Decode(data, &answer); err != nil {
		return nil, fmt.Errorf("the answer is no ConversionReview: %w", err)
	}
	beta := review.APIVersion == Group+"/v1beta1" // Its webhooks need not repeat the type and the UID.
	if beta {
		answer.APIVersion, answer.Kind = cmp.Or(answer.APIVersion, review.APIVersion), cmp.Or(answer.Kind, review.Kind)
	}
	switch r := answer.Response; {
	case answer.TypeMeta != review.TypeMeta:
		return nil, fmt.Errorf("expected webhook response of %v, got %v", review.GroupVersionKind(), answer.GroupVersionKind())
	case r == nil:
		return nil, errors.New("no response provided")
	case r.UID != review.Request.UID && !beta:
		return nil, fmt.Errorf("expected response.uid=%q, got %q", review.Request.UID, r.UID)
	case r.Result.Status != metav1.StatusSuccess:
		return nil, errors.New(cmp.Or(r.Result.Message, fmt.Sprintf("response.result.status was '%s', not 'Success'", r.Result.Status)))
	}
	return answer.Response.ConvertedObjects, nil
}
