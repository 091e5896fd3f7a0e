package controller

import (
	"context"
	"slices"
	"sync"

	"go.opentelemetry.io/otel/trace"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
	"github.com/keelson-dev/keelson/internal/workloop"
)

// maxWrites bounds the writes that are kept for one key, and so the links of a reconcile.
const maxWrites = 32

// traces connects the reconciles of a controller to the writes that have caused them. A nil *traces does nothing.
//
// Each write reaches one reconcile of a key, and its retries. A resync, a requeue or a change of the status has no write, and begins a
// trace. The writes are not kept in Causes, because later changes of a status would displace them there.
type traces struct {
	tracer trace.Tracer
	name   string // of the spans

	mu      sync.Mutex
	waiting map[Key][]tracing.Write // of keys in the queue; the first is the parent
}

func newTraces(provider trace.TracerProvider, controller string) *traces {
	if provider == nil {
		return nil
	}
	return &traces{tracer: tracing.Tracer(provider, "controller"), name: "reconcile " + controller, waiting: map[Key][]tracing.Write{}}
}

// writeOf returns the write that has turned old into now. Either may be nil.
func (t *traces) writeOf(old, now kind.Instance) tracing.Write {
	if t == nil || now == nil {
		return tracing.Write{}
	}
	value := now.GetAnnotations()[tracing.Annotation]
	if old != nil && old.GetAnnotations()[tracing.Annotation] == value {
		return tracing.Write{}
	}
	return tracing.Decode(value)
}

// add records a write for the next reconcile of a key, which the caller must bring about.
func (t *traces) add(key Key, write tracing.Write) {
	if !write.Traced() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	writes := t.waiting[key]
	if slices.ContainsFunc(writes, write.Equal) {
		return
	}

	// The latest write is the parent, unless it is further from its request than another: the event of an object that the controller has
	// just created must not displace a client's request.
	at := 0
	if len(writes) > 0 && writes[0].Recent() {
		if !write.Recent() || write.Hops() > writes[0].Hops() {
			at = 1
		}
	}
	writes = slices.Insert(writes, at, write)
	t.waiting[key] = writes[:min(len(writes), maxWrites)]
}

// again passes a write on to the next reconcile of a key, as its parent unless another write has arrived meanwhile.
func (t *traces) again(key Key, write tracing.Write) {
	if !write.Traced() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if writes := t.waiting[key]; len(writes) < maxWrites && !slices.ContainsFunc(writes, write.Equal) {
		t.waiting[key] = append(writes, write)
	}
}

func (t *traces) take(key Key) []tracing.Write {
	t.mu.Lock()
	defer t.mu.Unlock()
	writes := t.waiting[key]
	delete(t.waiting, key)
	return writes
}

// start starts the span of a reconcile. end takes the reconcile's error.
func (t *traces) start(ctx context.Context, key Key, causes Causes) (_ context.Context, end func(error)) {
	if t == nil {
		return ctx, func(error) {}
	}
	var parent tracing.Write
	var links []trace.Link
	for i, write := range t.take(key) {
		if i == 0 {
			parent = write
		} else {
			links = append(links, write.Link())
		}
	}

	ctx, span := parent.Follow(ctx, t.tracer, t.name, parent.Recent(), trace.WithLinks(links...), trace.WithAttributes(
		tracing.String("k8s.namespace.name", key.Namespace), tracing.String("keelson.object.name", key.Name),
		tracing.String("keelson.trigger", causes.String())))
	return ctx, func(err error) {
		tracing.End(span, err)
		if retried := err != nil && !workloop.IsTerminal(err); retried && parent.Recent() {
			t.again(key, parent)
		}
	}
}

// link connects a reconcile to a recent write of another trace that it has read from the server, perhaps before the informer's event.
func (t *traces) link(ctx context.Context, read kind.Instance) {
	write := t.writeOf(nil, read)
	if !write.Traced() || !write.Recent() {
		return
	}
	if span, link := trace.SpanFromContext(ctx), write.Link(); link.SpanContext.TraceID() != span.SpanContext().TraceID() {
		span.AddLink(link)
	}
}
