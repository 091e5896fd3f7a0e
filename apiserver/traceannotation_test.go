package apiserver_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/validation"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/telemetry/origin"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
)

// samplingCallers traces only the requests of inTrace.
func samplingCallers(cfg *apiserver.Config) {
	cfg.TracerProvider = sdktrace.NewTracerProvider(sdktrace.WithSampler(sdktrace.ParentBased(sdktrace.NeverSample())))
}

// inTrace returns the context of a sampled caller, whose trace ID begins with id.
func inTrace(t *testing.T, id byte) context.Context {
	span := trace.SpanContextConfig{TraceID: trace.TraceID{id}, SpanID: trace.SpanID{1}, TraceFlags: trace.FlagsSampled}
	return trace.ContextWithRemoteSpanContext(t.Context(), trace.NewSpanContext(span))
}

// storedTrace returns the argument of inTrace for the trace that an object names, or 0.
func storedTrace(obj kind.Instance) int {
	return int(tracing.Decode(obj.GetAnnotations()[tracing.Annotation]).Link().SpanContext.TraceID()[0])
}

func TestUntracedWritesStoreNoTrace(t *testing.T) {
	_, untraced := start(t)
	f, err := client.For(untraced, fleets).Create(inTrace(t, 1), newFleet("lobby", 1))
	require.NoError(t, err)
	require.Nil(t, f.Annotations, "the server has no provider")

	_, traced := start(t, samplingCallers)
	forged := newFleet("lobby", 1)
	forged.Annotations = map[string]string{tracing.Annotation: tracing.Encode(inTrace(t, 1))}
	f, err = client.For(traced, fleets).Create(t.Context(), forged)
	require.NoError(t, err)
	require.Nil(t, f.Annotations, "the request is not sampled")
	require.NotContains(t, fmt.Sprint(owners(f)), "annotations")
}

func TestWhichWritesStoreTheirTrace(t *testing.T) {
	const first, second = 1, 2
	sampled := inTrace(t, second)
	byController := origin.WithController(sampled, "fleets")
	for name, c := range map[string]struct {
		ctx        context.Context
		sub, patch string
		dryRun     bool
		want       int
		generation int64
	}{
		"spec":                    {ctx: sampled, patch: `{"spec": {"size": 2}}`, want: second, generation: 2},
		"spec, by a controller":   {ctx: byController, patch: `{"spec": {"size": 2}}`, want: second, generation: 2},
		"spec, unsampled":         {ctx: t.Context(), patch: `{"spec": {"size": 2}}`, want: 0, generation: 2},
		"spec, dry run":           {ctx: sampled, patch: `{"spec": {"size": 2}}`, dryRun: true, want: first, generation: 2},
		"scale":                   {ctx: sampled, sub: "scale", patch: `{"spec": {"replicas": 2}}`, want: second, generation: 2},
		"status":                  {ctx: sampled, sub: "status", patch: `{"status": {"ready": 1}}`, want: first, generation: 1},
		"label":                   {ctx: sampled, patch: `{"metadata": {"labels": {"a": "b"}}}`, want: second, generation: 1},
		"label, unsampled":        {ctx: t.Context(), patch: `{"metadata": {"labels": {"a": "b"}}}`, want: first, generation: 1},
		"annotation":              {ctx: sampled, patch: `{"metadata": {"annotations": {"a": "b"}}}`, want: second, generation: 1},
		"annotation, bookkeeping": {ctx: byController, patch: `{"metadata": {"annotations": {"a": "b"}}}`, want: first, generation: 1},
		"finalizer":               {ctx: sampled, patch: `{"metadata": {"finalizers": ["a.com/b"]}}`, want: first, generation: 1},
	} {
		t.Run(name, func(t *testing.T) {
			_, server := start(t, samplingCallers)
			all := client.For(server, fleets)
			created, err := all.Create(inTrace(t, first), newFleet("lobby", 1))
			require.NoError(t, err)

			_, err = server.Do(c.ctx, &client.Request{
				Verb: client.Patch, Kind: fleets.Kind(), Subresource: c.sub, Namespace: "default", Name: "lobby",
				PatchType: types.MergePatchType, PatchData: []byte(c.patch), DryRun: c.dryRun,
			})
			require.NoError(t, err)
			f, err := all.Get(t.Context(), "default", "lobby")
			require.NoError(t, err)
			require.Equal(t, c.want, storedTrace(f))
			require.Equal(t, c.dryRun, f.ResourceVersion == created.ResourceVersion)
			require.True(t, c.dryRun || c.generation == f.Generation, f.Generation)
			require.NotContains(t, fmt.Sprint(owners(f)), tracing.Annotation)
			require.Equal(t, first, storedTrace(created), "an earlier version is never modified")
		})
	}
}

func TestTracesAreNoChange(t *testing.T) {
	_, c := start(t, samplingCallers)
	all := client.For(c, fleets)
	const spec = "spec: {size: 2}"
	resp, err := c.Do(inTrace(t, 1), applying(fleets.Kind(), "", "one", fleetHead+spec))
	require.NoError(t, err)
	stored := resp.Object.(*fleet)
	require.Equal(t, 1, storedTrace(stored))

	withTrace := strings.Replace(fleetHead, "}", ", annotations: {"+tracing.Annotation+": other}}", 1) + spec
	for _, ctx := range []context.Context{inTrace(t, 2), t.Context()} {
		for _, manifest := range []string{fleetHead + spec, withTrace} {
			resp, err = c.Do(ctx, applying(fleets.Kind(), "", "one", manifest))
			require.NoError(t, err)
			require.Same(t, stored, resp.Object)
		}
		for _, annotations := range []map[string]string{nil, {tracing.Annotation: "other"}, {tracing.Annotation: ""}} {
			sent := fleets.Kind().Copy(stored).(*fleet)
			sent.Annotations = annotations
			f, err := all.Update(ctx, sent)
			require.NoError(t, err)
			require.Same(t, stored, f)
			f, err = all.UpdateStatus(ctx, sent)
			require.NoError(t, err)
			require.Same(t, stored, f)
		}
	}

	resp, err = c.Do(inTrace(t, 3), applying(fleets.Kind(), "", "two", strings.Replace(withTrace, "size: 2", "image: new", 1)))
	require.NoError(t, err, "managers do not conflict over it")
	require.Equal(t, 3, storedTrace(resp.Object))
	want := map[string]string{"one Apply": `{"f:spec":{"f:size":{}}}`, "two Apply": `{"f:spec":{"f:image":{}}}`}
	require.Equal(t, want, owners(resp.Object))
}

func TestDeletionStoresItsTrace(t *testing.T) {
	_, c := start(t, samplingCallers)
	all, held := client.For(c, fleets), newFleet("lobby", 1)
	held.Finalizers = []string{"example.com/held"}
	_, err := all.Create(inTrace(t, 1), held)
	require.NoError(t, err)
	require.NoError(t, all.Delete(inTrace(t, 2), "default", "lobby"))
	require.NoError(t, all.Delete(inTrace(t, 3), "default", "lobby"))
	f, err := all.Get(t.Context(), "default", "lobby")
	require.NoError(t, err)
	require.Equal(t, 2, storedTrace(f))
}

func TestTraceYieldsToAnnotations(t *testing.T) {
	_, c := start(t, samplingCallers)
	all := client.For(c, pods)
	created, err := all.Create(inTrace(t, 1), newPod("web"))
	require.NoError(t, err)
	require.Equal(t, 1, storedTrace(created))

	full := map[string]string{"a": strings.Repeat("x", validation.TotalAnnotationSizeLimitB-1)}
	pod, err := all.Mutate(inTrace(t, 2), "default", "web", func(p *corev1.Pod) error {
		p.Annotations = full
		return nil
	})
	require.NoError(t, err)
	require.Len(t, pod.Annotations, 1)
	require.Zero(t, storedTrace(pod))
}
