package crd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	registration "k8s.io/api/admissionregistration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/uuid"

	"github.com/keelson-dev/keelson/apiserver/hook"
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
			meta, _ := content(obj)["metadata"].(map[string]any)
			for _, name := range []string{"labels", "annotations"} { // An apply can leave them empty, which no read returns.
				if m, ok := meta[name].(map[string]any); ok && len(m) == 0 {
					delete(meta, name)
				}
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
		if conv != nil && conv.Strategy == WebhookConverter && obj.GetObjectKind().GroupVersionKind() != k.GroupVersionKind() {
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

// call asks the webhook.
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
		Request:  &ConversionRequest{UID: uuid.NewUUID(), DesiredAPIVersion: k.APIVersion(), Objects: make([]json.RawMessage, len(in))},
	}
	for i, obj := range in {
		data, err := json.Marshal(obj.(*unstructured.Unstructured).Object)
		if err != nil {
			return nil, err
		}
		review.Request.Objects[i] = data
	}
	answer, err := c.post(ctx, hook.ClientConfig, review)
	if err != nil {
		return nil, fmt.Errorf("conversion webhook for %s failed: %w", c.definition.Name, err)
	}
	return c.accept(k, review.Request, answer, in)
}

// accept checks a webhook's answer. Of the metadata only labels and annotations are its business.
func (c converter) accept(k *kind.Kind, asked *ConversionRequest, r *ConversionResponse, in []kind.Instance) ([]kind.Instance, error) {
	fail := func(format string, args ...any) ([]kind.Instance, error) {
		return nil, fmt.Errorf("conversion webhook for %s: %s", c.definition.Name, fmt.Sprintf(format, args...))
	}
	switch {
	case r == nil:
		return fail("the answer has no response")
	case r.UID != asked.UID:
		return fail("the answer is for request %q, want %q", r.UID, asked.UID)
	case r.Result.Status != metav1.StatusSuccess:
		return fail("%s", firstOf(r.Result.Message, "it failed and does not say why"))
	case len(r.ConvertedObjects) != len(in):
		return fail("%d objects became %d", len(in), len(r.ConvertedObjects))
	}
	out := make([]kind.Instance, len(in))
	unpruned := *k
	unpruned.Prune = nil
	for i, data := range r.ConvertedObjects {
		obj, err := unpruned.DecodeRequest(data, false)
		if err != nil {
			return fail("object %d: %v", i, err)
		}
		u, was := obj.(*unstructured.Unstructured), in[i].(*unstructured.Unstructured)
		if was.GetName() != u.GetName() || was.GetNamespace() != u.GetNamespace() || was.GetUID() != u.GetUID() {
			return fail("object %d: name, namespace and uid must stay as they are", i)
		}
		labels, annotations := u.GetLabels(), u.GetAnnotations()
		meta := map[string]any{}
		if had, ok := was.Object["metadata"].(map[string]any); ok {
			meta, _ = copyValue(had).(map[string]any)
		}
		u.Object["metadata"] = meta
		u.SetLabels(labels)
		u.SetAnnotations(annotations)
		out[i] = u
	}
	return out, nil
}

func firstOf(a, b string) string {
	if a != "" {
		return a
	}
	return b
}

// post sends a review and reads the answer.
func (c converter) post(ctx context.Context, cc *WebhookClientConfig, review ConversionReview) (*ConversionResponse, error) {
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
	if err := json.Unmarshal(data, &answer); err != nil {
		return nil, fmt.Errorf("the answer is no ConversionReview: %w", err)
	}
	if answer.APIVersion != review.APIVersion || answer.Kind != review.Kind {
		return nil, fmt.Errorf("expected webhook response of %s, Kind=ConversionReview, got %s, Kind=%s", review.APIVersion, answer.APIVersion, answer.Kind)
	}
	return answer.Response, nil
}
