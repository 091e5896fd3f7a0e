package wire

import (
	"errors"
	"net/http"
	"path"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
)

// startSpan starts the span of a request. As in kube-apiserver, only a privileged caller's trace is continued: anyone else could have
// every request sampled. Another authenticated caller's trace is linked.
func (h *Handler) startSpan(w *response, r *http.Request, user authn.User) *http.Request {
	ctx := r.Context()
	options := []trace.SpanStartOption{trace.WithSpanKind(trace.SpanKindServer), trace.WithTimestamp(w.start), requestAttributes(r)}
	if w.authenticated {
		remote := tracing.Extract(ctx, r.Header)
		if user.In(authn.GroupMasters) || user.In("system:monitoring") {
			ctx = remote
		} else if link := trace.LinkFromContext(remote); link.SpanContext.IsRemote() {
			options = append(options, trace.WithLinks(link))
		}
	}
	labels := h.labelsOf(r, w.segments)
	name := strings.TrimSpace(labels.Verb + " " + path.Join(labels.Resource, labels.Subresource))
	ctx, w.span = h.tracer.Start(ctx, name, options...) //nolint:spancheck // endSpan ends it
	return r.WithContext(ctx)                           //nolint:spancheck // the same
}

// requestAttributes follows OpenTelemetry's semantic conventions for HTTP servers.
func requestAttributes(r *http.Request) trace.SpanStartOption {
	scheme := "http"
	if r.TLS != nil {
		scheme = "https"
	}
	attributes := []attribute.KeyValue{attribute.String("url.scheme", scheme), attribute.String("url.path", r.URL.EscapedPath())}
	method := r.Method
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete,
		http.MethodConnect, http.MethodOptions, http.MethodTrace:
	default:
		attributes = append(attributes, tracing.String("http.request.method_original", method))
		method = "_OTHER"
	}
	return trace.WithAttributes(append(attributes, attribute.String("http.request.method", method))...)
}

// logContext returns the field with the context for a record about a request. r may be from before startSpan.
func (w *response) logContext(r *http.Request) zap.Field {
	if w.span == nil {
		return logctx.Field(r.Context())
	}
	return logctx.Field(trace.ContextWithSpan(r.Context(), w.span))
}

// endSpan ends the request's span, if it has one. As OpenTelemetry's conventions say, only a 5xx status is a server's failure.
func (w *response) endSpan() {
	if w.span == nil {
		return
	}
	w.span.SetAttributes(attribute.Int("http.response.status_code", w.code))
	var err error
	if w.code >= http.StatusInternalServerError {
		err = errors.New(http.StatusText(w.code))
	}
	tracing.End(w.span, err)
}
