package apiserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime/debug"
	"sync"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/internal/budget"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/dialog"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/membody"
	"github.com/keelson-dev/keelson/internal/conn/unitcall"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
)

// handle serves a request to a kind.Handler.
func (s *Server) handle(ctx context.Context, user authn.User, req *client.Request) (_ *client.Response, err error) {
	if intercept := private.Of(s).Intercept; intercept != nil {
		switch handled, err := intercept(ctx, user, req); {
		case err != nil:
			return nil, err
		case handled:
			return &client.Response{Body: http.NoBody}, nil
		}
	}
	if s.cfg.Audit.InProcess(writes(req.Verb)) {
		var record *audit.Record
		ctx, record = s.record(ctx, user, req)
		defer func() { finish(record, err) }()
	}
	if req.Verb != client.Get && req.Verb != client.Create {
		return nil, badRequest("%s %s: a request with a Call must be a get or a create", req.Verb, req.Kind)
	}
	if req.Call.Input != nil && (req.Verb != client.Create || len(req.Call.Body) > 0) {
		return nil, badRequest("%s %s: a Call with an Input must be a create without a Body", req.Verb, req.Kind)
	}
	if req.Name == "" {
		return nil, badRequest("%s %s: a name is required", req.Verb, req.Kind)
	}
	addressed := *req
	addressed.Object = &metav1.PartialObjectMetadata{} // enter expects an object with a create
	c, err := s.enter(ctx, user, &addressed, req.Verb)
	if err != nil {
		return nil, err
	}
	return c.handle(ctx)
}

// handle passes an authorized request to the handler of its subresource.
func (c *call) handle(ctx context.Context) (*client.Response, error) {
	h, ok := c.kind.Handlers[c.req.Subresource]
	if !ok {
		return nil, status(http.StatusNotFound, metav1.StatusReasonNotFound, "%s have no handler for the subresource %q: see kind.Strategy.Handlers", c.kind, c.req.Subresource)
	}
	serve := h.Get
	if c.req.Verb == client.Create {
		serve = h.Post
	}
	input := c.req.Call.Input
	if input != nil {
		serve = h.Upgrade
	}
	switch {
	case serve == nil && input != nil:
		return nil, badRequest("%s/%s does not support two-way streams: see kind.Handler.Upgrade", c.kind, c.req.Subresource)
	case serve == nil:
		return nil, apierrors.NewMethodNotSupported(c.kind.GroupResource(), string(c.req.Verb))
	case c.req.DryRun:
		return nil, badRequest("%s/%s does not support dry runs", c.kind, c.req.Subresource)
	}
	current, err := c.subject(ctx, h)
	if err != nil {
		return nil, err
	}
	warnings, err := c.admitCall(ctx, current.obj)
	if err != nil {
		return nil, err
	}
	if c.req.Verb == client.Create {
		if _, err := c.fenced(ctx); err != nil {
			return nil, err
		}
	}
	// The handler does not get ctx itself: the audit log would mistake the handler's own requests for this one.
	own, cancel := context.WithCancelCause(budget.WithCaller(context.Background(), budget.CallerOf(ctx)))
	if f, ok := client.FenceOf(ctx); ok {
		own = client.WithFence(own, f)
	}
	go func(stopped <-chan struct{}) {
		select {
		case <-ctx.Done():
			cancel(ctx.Err())
		case <-stopped:
			cancel(unavailable("the server has been stopped"))
		case <-own.Done():
		}
	}(c.server.stopped)
	attributes := c.attributes(c.req.Verb)
	body, err := c.invoke(own, serve, kind.Call{
		Object: current.obj, User: c.user.Info(), Query: c.req.Call.Query, Body: bytes.Clone(c.req.Call.Body), Input: input,
		Unit: unitcall.Unit(ctx, &attributes),
	})
	if err != nil {
		cancel(nil)
		return nil, err
	}
	switch body.(type) {
	case *membody.Body, *dialog.Server: // neither uses the handler's context
		cancel(nil)
		return &client.Response{Body: body, Warnings: warnings}, nil
	}
	out := &handlerBody{ctx: own, cancel: cancel, reader: body, close: sync.OnceValue(body.Close)}
	context.AfterFunc(own, func() { _ = out.close() }) // ends a Read that is waiting
	return &client.Response{Body: out, Warnings: warnings}, nil
}

// subject returns the object that a handler is called for. Streams and dialogs fail without a quorum, instead of waiting for it.
func (c *call) subject(ctx context.Context, h kind.Handler) (e *entry, err error) {
	if c.req.Call.Input == nil && h.ContentType != dialog.MediaType {
		return c.current(ctx)
	}
	if _, fenced := client.FenceOf(ctx); !fenced && c.req.Subresource == duplex.DialSubresource && private.Of(c.server).CachedDials {
		if e, err := c.lastKnown(ctx); err == nil {
			return e, nil
		}
	}
	err = during(ctx, c.server.quorum.current(), func(ctx context.Context) (err error) {
		e, err = c.current(ctx)
		return err
	})
	return e, err
}

// invoke calls a handler, and gives an in-process caller the same errors that a caller on the network gets.
func (c *call) invoke(ctx context.Context, serve func(context.Context, kind.Call) (io.ReadCloser, error), call kind.Call) (body io.ReadCloser, err error) {
	defer func() {
		if v := recover(); v != nil {
			c.server.log.Error("panic in a subresource handler", zap.Stringer("kind", c.kind), zap.String("subresource", c.req.Subresource),
				zap.Any("panic", v), zap.ByteString("stack", debug.Stack()), logctx.Field(ctx))
			err = apierrors.NewInternalError(fmt.Errorf("the handler of %s/%s panicked: %v", c.kind, c.req.Subresource, v))
		}
	}()
	body, err = serve(ctx, call)
	var known apierrors.APIStatus
	switch {
	case err == nil && body == nil:
		return http.NoBody, nil
	case err == nil || errors.As(err, &known):
		return body, err
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	}
	return nil, apierrors.NewInternalError(fmt.Errorf("%s/%s: %w", c.kind, c.req.Subresource, err))
}

// handlerBody is a handler's response. Closing it cancels the handler's context, and vice versa.
type handlerBody struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	reader io.Reader
	close  func() error
}

func (b *handlerBody) Read(p []byte) (int, error) {
	n, err := b.reader.Read(p)
	if err != nil && b.ctx.Err() != nil {
		err = context.Cause(b.ctx)
	}
	return n, err
}

func (b *handlerBody) Close() error {
	b.cancel(nil)
	return b.close()
}

// warnUnhandled logs the subresources that a kind declares and nothing serves, and the audiences that no unit can have.
func (s *Server) warnUnhandled(kinds *kind.Set) {
	for _, k := range kinds.All() {
		if k.Group == "" && k.Protobuf() {
			continue // the server serves those of pods, nodes, services, service accounts and namespaces
		}
		for name, h := range k.Handlers {
			if h.Audience != "" && private.Of(&s.cfg).VerifyUnit == nil {
				s.log.Warn("no unit can call a subresource with an Audience: that needs a control plane with Agents.Runs",
					zap.Stringer("kind", k), zap.String("subresource", name))
			}
		}
		for _, name := range k.Subresources {
			_, handled := k.Handlers[name]
			_, part := k.Parts[name]
			served := handled || part || (name == subStatus && k.Status) || (name == subScale && k.Scale != nil)
			if !served {
				s.log.Warn("subresource has no handler and responds with 404: add it to kind.Strategy.Handlers", zap.Stringer("kind", k), zap.String("subresource", name))
			}
		}
	}
}
