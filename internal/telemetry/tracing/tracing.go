package tracing

import (
	"context"
	"net/http"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// Tracer returns the tracer of a package of this module, or nil if provider is nil.
func Tracer(provider trace.TracerProvider, pkg string) trace.Tracer {
	if provider == nil {
		return nil
	}
	return provider.Tracer("github.com/keelson-dev/keelson/" + pkg)
}

// Child starts a span below the one in ctx. It returns a nil span if tracer is nil or the parent is not recording.
func Child(ctx context.Context, tracer trace.Tracer, name string) (context.Context, trace.Span) {
	if tracer == nil || !trace.SpanFromContext(ctx).IsRecording() {
		return ctx, nil
	}
	return tracer.Start(ctx, name) //nolint:spancheck // the caller ends it
}

// End ends a span, which may be nil, as failed if err is not nil.
func End(span trace.Span, err error) {
	if span == nil {
		return
	}
	if err != nil {
		span.SetStatus(codes.Error, Text(err.Error()))
	}
	span.End()
}

// Text replaces invalid UTF-8, since a single invalid byte makes the OTLP exporter drop a whole batch of spans.
func Text(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

// String returns an attribute whose value may be any bytes.
func String(key, value string) attribute.KeyValue { return attribute.String(key, Text(value)) }

// Inject adds the W3C trace context of ctx, if it has one, to the headers of a request.
func Inject(ctx context.Context, h http.Header) {
	propagation.TraceContext{}.Inject(ctx, propagation.HeaderCarrier(h))
}

// Extract returns ctx with the W3C trace context of a request's headers, if they have one.
func Extract(ctx context.Context, h http.Header) context.Context {
	return propagation.TraceContext{}.Extract(ctx, propagation.HeaderCarrier(h))
}
