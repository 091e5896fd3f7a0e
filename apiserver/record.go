package apiserver

import (
	"context"
	"errors"
	"net/http"
	"time"
	"uuid"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
)

func writes(verb client.Verb) bool {
	return verb != client.Get && verb != client.List && verb != client.Watch
}

// record begins the record of a request that came from this process, and none where one was begun at the wire.
func (s *Server) record(ctx context.Context, user authn.User, req *client.Request) (context.Context, *audit.Record) {
	if _, known := audit.From(ctx); known || req.Kind == nil {
		return ctx, nil
	}
	k := req.Kind
	a := authz.Attributes{
		User: user, Verb: string(req.Verb), Group: k.Group, Version: k.Version, Resource: k.Plural, Subresource: req.Subresource, Namespace: req.Namespace, Name: req.Name,
	}
	if req.Verb == client.Create && req.Subresource == "" {
		a.Name = "" // it is in no path
	}
	if req.Object != nil && a.Namespace == "" && k.Namespaced {
		a.Namespace = req.Object.GetNamespace()
	}
	uri := uriOf(a)
	if req.Call != nil && req.Call.Input != nil { // the query has the command of an exec
		uri += "?" + req.Call.Query.Encode()
	}
	id := uuid.NewV4().String()
	r := s.cfg.Audit.Begin(audit.Request{ID: id, URI: uri, UserAgent: req.FieldManager, Received: time.Now(), Attributes: a})
	if r != nil && req.Object != nil {
		r.Sent(k.Sent(req.Subresource), k.Sent(req.Subresource).Copy(req.Object)) // the caller may change it when we are done
	}
	if r != nil && req.Verb == client.Patch {
		r.Patched(req.PatchData)
	}
	return audit.With(ctx, r), r
}

// recorded carries a read as a request, which has a record.
func (l *local) recorded(ctx context.Context, req client.Request, opts []client.Option) (*client.Response, error) {
	for _, o := range opts {
		o(&req)
	}
	return l.server.do(ctx, l.user, &req)
}

// reads begins the record of a read that does not go through do, if there is to be one. The function that it answers ends it.
func (l *local) reads(ctx context.Context, req *client.Request, verb client.Verb) func(*error) {
	if !l.server.cfg.Audit.InProcess(false) {
		return func(*error) {}
	}
	asked := *req
	asked.Verb = verb
	_, record := l.server.record(ctx, l.user, &asked)
	return func(err *error) { finish(record, *err) }
}

// uriOf is where the same request would go over HTTP.
func uriOf(a authz.Attributes) string {
	uri := "/apis/" + a.Group + "/" + a.Version
	if a.Group == "" {
		uri = "/api/" + a.Version
	}
	if a.Namespace != "" {
		uri += "/namespaces/" + a.Namespace
	}
	for _, part := range []string{a.Resource, a.Name, a.Subresource} {
		if part != "" {
			uri += "/" + part
		}
	}
	return uri
}

// finish ends a record that was begun here.
func finish(r *audit.Record, err error) {
	if err == nil {
		r.Done(http.StatusOK, false)
		return
	}
	code := http.StatusInternalServerError
	if known := apierrors.APIStatus(nil); errors.As(err, &known) {
		r.Ended(known.Status())
		code = int(known.Status().Code)
	} else {
		r.Ended(metav1.Status{Status: metav1.StatusFailure, Message: err.Error()})
	}
	r.Done(code, false)
}
