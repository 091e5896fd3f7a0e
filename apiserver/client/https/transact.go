package https

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
)

// Transact implements client.Transactor, by a client.Transaction.
func (c *Client) Transact(ctx context.Context, reqs ...*client.Request) ([]*client.Response, error) {
	plain := &Client{cfg: Config{JSON: true}, base: &url.URL{Path: "/"}} // whose requests can be within another's
	sent := client.Transaction{Requests: make([]client.PartRequest, len(reqs))}
	for i, req := range reqs {
		m, err := plain.encode(req)
		if err == nil && req.Verb == client.Patch && req.PatchType == types.ApplyYAMLPatchType {
			m.body, err = yaml.YAMLToJSON(m.body)
		}
		if err != nil {
			return nil, fmt.Errorf("request %d of the transaction: %w", i, err)
		}
		sent.Requests[i] = client.PartRequest{Method: m.method, Path: m.url.RequestURI(), ContentType: m.header.Get("Content-Type"), Body: m.body}
	}
	body, err := json.Marshal(&sent)
	if err != nil {
		return nil, fmt.Errorf("https: encode the transaction: %w", err)
	}
	header := http.Header{"Accept": {mediaJSON}, "Content-Type": {mediaJSON}}
	request := &message{method: http.MethodPost, url: c.base.JoinPath(wellknown.TransactionPath), header: header, body: body}
	resp, err := c.send(ctx, request) //nolint:bodyclose // drain closes it
	if err != nil {
		return nil, err
	}
	defer drain(resp.Body)
	var got client.TransactionAnswer
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(&got); err != nil {
		return nil, fmt.Errorf("https: the transaction was carried out, and its answer can't be read: %w", err)
	}
	if len(got.Answers) != len(reqs) {
		return nil, fmt.Errorf("https: the transaction's %d requests have %d answers", len(reqs), len(got.Answers))
	}
	out := make([]*client.Response, len(reqs))
	for i, a := range got.Answers {
		part := &http.Response{StatusCode: a.Code, Header: http.Header{"Content-Type": {mediaJSON}}}
		if out[i], err = c.decode(ctx, reqs[i], part, a.Body); err != nil {
			return nil, fmt.Errorf("https: the transaction was carried out: answer %d: %w", i, err)
		}
		out[i].Warnings = a.Warnings
	}
	return out, nil
}
