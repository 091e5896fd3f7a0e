package tracing

import (
	"context"
	"maps"
	"strconv"
	"strings"
	"time"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// Annotation has a write's W3C traceparent, its time and any tracestate, separated by spaces.
const Annotation = "keelson.dev/trace"

const (
	maxAge  = 10 * time.Minute // ends the trace of a write that is retried, or found again after each restart
	maxHops = 8                // ends the trace of controllers that keep changing each other's objects

	hopsKey       = "keelson" // in the tracestate, which spans inherit and the HTTPS client sends
	maxStateBytes = 512       // what W3C asks to propagate
)

// Write is the span of a write to an object. The zero value is an untraced write.
type Write struct {
	span trace.SpanContext
	at   time.Time
}

// Encode returns the value of Annotation for the write whose span is in ctx, or "" unless that is sampled.
func Encode(ctx context.Context) string {
	span := trace.SpanContextFromContext(ctx)
	if !span.IsSampled() || !span.IsValid() {
		return ""
	}
	headers := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, headers)

	state := headers["tracestate"]
	if len(state) > maxStateBytes {
		state = hopsKey + "=" + strconv.Itoa(Write{span: span}.Hops())
	}
	return strings.TrimSpace(headers["traceparent"] + " " + time.Now().UTC().Format(time.RFC3339) + " " + state)
}

// Decode reads a value of Annotation. It returns the zero Write for a malformed one, which a server that does not own the annotation may
// have stored.
func Decode(value string) Write {
	if value == "" {
		return Write{}
	}
	parent, rest, _ := strings.Cut(value, " ")
	when, state, _ := strings.Cut(rest, " ")
	at, err := time.Parse(time.RFC3339, when)
	if err != nil {
		return Write{}
	}
	ctx := propagation.TraceContext{}.Extract(context.Background(), propagation.MapCarrier{"traceparent": parent, "tracestate": state})
	return Write{span: trace.SpanContextFromContext(ctx), at: at}
}

// Traced reports whether the write has a span.
func (w Write) Traced() bool { return w.span.IsValid() }

// Recent reports whether the write is young enough to get children at any occasion.
func (w Write) Recent() bool { return time.Since(w.at).Abs() < maxAge }

// Hops returns how many reconciles and runs lie between the trace's first request and the write.
func (w Write) Hops() int {
	hops, _ := strconv.ParseUint(w.span.TraceState().Get(hopsKey), 10, 8) // none means 0, and too many 255
	return int(hops)
}

// Equal reports whether two values are the same write.
func (w Write) Equal(other Write) bool { return w.span.Equal(other.span) }

// Link returns a link to the write.
func (w Write) Link() trace.Link { return trace.Link{SpanContext: w.span} }

// Follow starts the span of work that follows a write. It is the write's child if continues is true and the trace has a hop left.
// Otherwise it begins a trace, and links to the write if that is traced. The span in ctx is never its parent.
func (w Write) Follow(ctx context.Context, tracer trace.Tracer, name string, continues bool,
	options ...trace.SpanStartOption,
) (context.Context, trace.Span) {
	switch {
	case !w.Traced():
		options = append(options, trace.WithNewRoot())
	case !continues || w.Hops() >= maxHops:
		options = append(options, trace.WithNewRoot(), trace.WithLinks(w.Link()))
	default:
		state, _ := w.span.TraceState().Insert(hopsKey, strconv.Itoa(w.Hops()+1)) // the key and the value are valid
		ctx = trace.ContextWithRemoteSpanContext(ctx, w.span.WithTraceState(state))
	}
	return tracer.Start(ctx, name, options...) //nolint:spancheck // the caller ends it
}

// SameAnnotations reports whether two objects have the same annotations, apart from Annotation.
func SameAnnotations(a, b map[string]string) bool {
	if a[Annotation] != b[Annotation] {
		a, b = maps.Clone(a), maps.Clone(b)
		delete(a, Annotation)
		delete(b, Annotation)
	}
	return maps.Equal(a, b)
}
