package https

import (
	"context"
	"encoding/json"
	"errors"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
)

// Explain implements client.Explainer. The user needs the right to explain the resource.
func (c *Client) Explain(ctx context.Context, req *client.Request) (*client.Explanation, error) {
	ask := *req
	ask.DryRun = true // for servers that don't know the parameter
	var got struct {
		Kind   string          `json:"kind"`
		Why    *metav1.Status  `json:"why"`
		Object json.RawMessage `json:"object"`
		Steps  []struct {
			Stage  string          `json:"stage"`
			By     string          `json:"by"`
			Text   string          `json:"text"`
			Fields []client.Change `json:"fields"`
			Why    *metav1.Status  `json:"why"`
		} `json:"steps"`
	}
	if err := c.read(ctx, &ask, "explain", wellknown.ExplainFull, &got); err != nil {
		return nil, err
	}
	if got.Kind != "Explanation" {
		return nil, errors.New("https: the server explains nothing: it has made a dry run")
	}
	refusal := func(s *metav1.Status) error {
		if s == nil {
			return nil
		}
		return &apierrors.StatusError{ErrStatus: *s}
	}
	out := &client.Explanation{Err: refusal(got.Why)}
	for _, s := range got.Steps {
		out.Steps = append(out.Steps, client.Step{Stage: s.Stage, By: s.By, Text: s.Text, Changes: s.Fields, Err: refusal(s.Why)})
	}
	if got.Object == nil {
		return out, nil
	}
	k := req.Kind
	if name, err := kindOf(mediaJSON, got.Object); err == nil && name != k.Name {
		k = k.Sent(req.Subresource)
	}
	var err error
	out.Object, err = k.DecodeJSON(got.Object, false)
	return out, err
}
