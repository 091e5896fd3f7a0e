package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Stream sends a GET to a subresource that a kind.Handler serves, such as a log. ctx bounds the whole stream. The
// caller closes the reader.
func (t Typed[T]) Stream(ctx context.Context, namespace, name, subresource string, query url.Values) (io.ReadCloser, error) {
	return coreOf(t).call(ctx, Get, namespace, name, subresource, kind.Call{Query: query})
}

// Post sends a POST to a subresource that a kind.Handler serves, such as an action, and returns the whole response.
func (t Typed[T]) Post(ctx context.Context, namespace, name, subresource string, body []byte) ([]byte, error) {
	return coreOf(t).post(ctx, namespace, name, subresource, body)
}

func (u untyped) post(ctx context.Context, namespace, name, subresource string, body []byte) ([]byte, error) {
	r, err := u.call(ctx, Create, namespace, name, subresource, kind.Call{Body: body})
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(r)
	return data, errors.Join(err, r.Close())
}

func (u untyped) call(ctx context.Context, verb Verb, namespace, name, subresource string, call kind.Call) (io.ReadCloser, error) {
	if name == "" || subresource == "" {
		return nil, fmt.Errorf("%s %s: a name and a subresource are required", verb, u.kind)
	}
	req := u.request(verb, namespace, name, nil)
	req.Subresource, req.Call = subresource, &call
	resp, err := u.client.Do(ctx, req)
	if err != nil {
		return nil, err
	}
	if resp.Body == nil {
		return nil, fmt.Errorf("%s %s/%s: the client, a %T, does not support Request.Call", verb, u.kind, subresource, u.client)
	}
	return resp.Body, nil
}
