package client

import (
	"context"

	"github.com/keelson-dev/keelson/internal/conn/writes"
)

// do sends a request, and reports it if it is a write.
func (u untyped) do(ctx context.Context, req *Request) (*Response, error) {
	resp, err := u.client.Do(ctx, req)
	reportWrite(ctx, req, resp)
	return resp, err
}

// reportWrite tells the context's observer of a request that writes. resp is nil if the request has failed.
func reportWrite(ctx context.Context, req *Request, resp *Response) {
	if req == nil || req.Verb == Get || req.DryRun {
		return
	}
	observe := writes.ObserverOf(ctx)
	if observe == nil {
		return
	}

	stores := req.Verb != Delete && req.Verb != DeleteCollection
	w := writes.Write{Kind: req.Kind, Namespace: req.Namespace, Name: req.Name, Failed: stores && resp == nil}
	if stores && resp != nil && resp.Object != nil {
		w.Name = resp.Object.GetName() // the server may have generated it

		// A write that removes the last finalizer returns an object that is gone.
		if resp.Object.GetDeletionTimestamp() == nil {
			w.Revision, _ = ParseRevision(resp.Object.GetResourceVersion()) // 0 means unknown
		}
	}
	if w.Name != "" || req.Verb == DeleteCollection {
		observe(w)
	}
}
