package wire

import (
	"errors"
	"net/http"
	"path"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/keelson-dev/keelson/internal/tracing"
)

// startSpan starts the span of a request. Only an authenticated caller's trace is continued: anyone else could have every
// request sampled.
func (h *Handler) startSpan(w *response, r *http.Request) *http.Request {
	ctx := r.Context()
	if w.authenticated {
		ctx = tracing.Extract(ctx, r.Header)
	}
	labels := h.labelsOf(r, w.segments)
	name := strings.TrimSpace(labels.Verb + " " + path.Join(labels.Resource, labels.Subresource))
	ctx, w.span = h.tracer.Start(ctx, name, trace.WithSpanKind(trace.SpanKindServer), trace.WithTimestamp(w.start), //nolint:spancheck // endSpan ends it
		trace.WithAttributes(attribute.String("http.request.method", r.Method), attribute.String("url.path", r.URL.Path)))
	return r.WithContext(ctx) //nolint:spancheck // the same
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
