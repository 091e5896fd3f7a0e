package outages

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
	"github.com/keelson-dev/keelson/logging"
)

type (
	orderSpec struct {
		Round int `json:"round,omitempty"`
	}
	orderStatus struct {
		Reconciles int `json:"reconciles,omitempty"`
	}
	order = kind.Object[orderSpec, orderStatus]
)

var orders = kind.Must(kind.Define[orderSpec, orderStatus]("example.com/v1", "Order"))

// host is the telemetry of a service that imports Keelson.
type host struct {
	*sdktrace.TracerProvider
	spans *tracetest.InMemoryExporter

	mu  sync.Mutex
	log bytes.Buffer
}

func newHost(roots sdktrace.Sampler) *host {
	h := &host{spans: tracetest.NewInMemoryExporter()}
	h.TracerProvider = sdktrace.NewTracerProvider(sdktrace.WithSyncer(h.spans), sdktrace.WithSampler(sdktrace.ParentBased(roots)))
	return h
}

func (h *host) Write(line []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.log.Write(line)
}

// spanHandler adds the trace of each record's context.
type spanHandler struct{ slog.Handler }

func (h spanHandler) Handle(ctx context.Context, r slog.Record) error {
	if span := trace.SpanContextFromContext(ctx); span.IsValid() {
		r.Add("trace", span.TraceID().String())
	}
	return h.Handler.Handle(ctx, r)
}

func (h spanHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return spanHandler{h.Handler.WithAttrs(attrs)}
}

func (h *host) logger() *slog.Logger {
	return slog.New(spanHandler{slog.NewJSONHandler(h, &slog.HandlerOptions{Level: slog.LevelDebug, AddSource: true})})
}

// records returns the log by message. It fails for a doubled key, which encoding/json/v2 rejects.
func (h *host) records(t *testing.T) map[string][]map[string]any {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := map[string][]map[string]any{}
	for line := range strings.Lines(h.log.String()) {
		var record map[string]any
		require.NoError(t, json.Unmarshal([]byte(line), &record), line)
		message := record["msg"].(string)
		all[message] = append(all[message], record)
	}
	return all
}

// request returns the context of a sampled request to the host, and its trace.
func (h *host) request(t *testing.T, id byte) (context.Context, trace.TraceID) {
	caller := trace.SpanContextConfig{TraceID: trace.TraceID{id}, SpanID: trace.SpanID{1}, TraceFlags: trace.FlagsSampled}
	return trace.ContextWithRemoteSpanContext(t.Context(), trace.NewSpanContext(caller)), caller.TraceID
}

// paths returns each ended span of a trace as the names of its ancestors and its own.
func (h *host) paths(id trace.TraceID) (paths []string) {
	byID := map[trace.SpanID]tracetest.SpanStub{}
	for _, span := range h.spans.GetSpans() {
		if span.SpanContext.TraceID() == id {
			byID[span.SpanContext.SpanID()] = span
		}
	}
	for _, span := range byID {
		path := span.Name
		for parent, ok := byID[span.Parent.SpanID()]; ok; parent, ok = byID[parent.Parent.SpanID()] {
			path = parent.Name + " > " + path
		}
		paths = append(paths, path)
	}
	return paths
}

// named returns the ended spans with a name that are in a trace, and those of other traces that link to it.
func (h *host) named(name string, id trace.TraceID) (inside, linked tracetest.SpanStubs) {
	for _, span := range h.spans.GetSpans() {
		switch {
		case span.Name != name:
		case span.SpanContext.TraceID() == id:
			inside = append(inside, span)
		case slices.ContainsFunc(span.Links, func(l sdktrace.Link) bool { return l.SpanContext.TraceID() == id }):
			linked = append(linked, span)
		}
	}
	return inside, linked
}

func (h *host) config(controllers ...controller.Definition[*order]) controlplane.Config {
	cfg := platformConfig()
	cfg.Kinds = append(cfg.Kinds, orders.Kind())
	cfg.TracerProvider, cfg.Logger = h, logging.FromSlog(h.logger())
	for _, c := range controllers {
		cfg.Parts = append(cfg.Parts, c)
	}
	return cfg
}

func (h *host) agent(run func(context.Context, *agent.Task[*app]) error) agent.Config {
	cfg := platformAgent("a")
	prepare := func(context.Context, *agent.Task[*app]) error { return nil }
	cfg.Runners = []agent.AnyRunner{agent.Runner[*app]{Kind: apps, Prepare: prepare, Run: run}}
	cfg.TracerProvider, cfg.Logger = h, logging.FromSlog(h.logger())
	return cfg
}

func newOrder(name string) *order {
	o := orders.New()
	o.Namespace, o.Name = "default", name
	return o
}

func setRound(ctx context.Context, c client.Client, name string, round int) error {
	_, err := client.For(c, orders).Mutate(ctx, "default", name, func(o *order) error {
		o.Spec.Round = round
		return nil
	})
	return err
}

// fulfill gives each order a unit.
func fulfill(ctx context.Context, c client.Client, o *order) (controller.Result, error) {
	o.Status.Reconciles++
	logging.FromContext(ctx).Info("fulfilling", "key", "doubled")
	_, err := client.For(c, apps).CreateOrUpdate(ctx, o.Namespace, o.Name, func(a *app) error {
		return controller.Own(o, a, orders.Kind())
	})
	return controller.Result{}, err
}

func TestOneTraceFromRequestToRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(sdktrace.AlwaysSample())
		fulfiller := controller.Define(orders, fulfill).Owns(apps)
		fulfiller.Config.Resync, fulfiller.Finalizer = 10*time.Second, "example.com/order"
		fulfiller.Cleanup = func(ctx context.Context, _ client.Client, _ *order) error {
			logging.FromContext(ctx).Info("cleaning up")
			return nil
		}
		cfg := h.config(fulfiller)
		cfg.Admission = []admission.Plugin{{Name: "poison", Validate: func(_ context.Context, r *admission.Request) error {
			if r.Name == "poison" {
				panic("poison")
			}
			return nil
		}}}
		s := NewSite(t, cfg)
		s.AddAgent(h.agent(func(ctx context.Context, _ *agent.Task[*app]) error {
			logging.FromContext(ctx).Info("running")
			return errors.New("out of stock")
		}))
		post := func(m *Member, name string, id trace.TraceID) int {
			body := `{"apiVersion": "example.com/v1", "kind": "Order", "metadata": {"name": "` + name + `"}}`
			const path = "/apis/example.com/v1/namespaces/default/orders"
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, path, strings.NewReader(body))
			r.Header.Set("Content-Type", "application/json")
			r.Header.Set("Traceparent", "00-"+id.String()+"-00f067aa0ba902b7-01")
			m.HandlerFor(authn.System("admin")).ServeHTTP(w, r)
			return w.Code
		}
		requireLogged := func(id trace.TraceID, message, key, value string) {
			t.Helper()
			matches := func(r map[string]any) bool { return r["trace"] == id.String() && r[key] == value }
			require.True(t, slices.ContainsFunc(h.records(t)[message], matches), "%s: %v", message, h.records(t)[message])
		}

		// Two of the members do not run the controllers.
		for i, m := range []*Member{s.X, s.Y, s.Z} {
			id, key := trace.TraceID{byte(i + 1)}, "default/"+m.Name
			require.Equal(t, http.StatusCreated, post(m, m.Name, id))
			time.Sleep(5 * time.Second)
			const created = "POST orders > create orders > reconcile orders > create apps"
			require.Subset(t, h.paths(id), []string{created + " > prepare apps", created + " > start apps > run apps"})
			runs, _ := h.named("run apps", id)
			require.Equal(t, sdktrace.Status{Code: codes.Error, Description: "out of stock"}, runs[0].Status)

			for _, message := range []string{"reconcile", "fulfilling", "reconciled"} {
				requireLogged(id, message, "key", key)
			}
			requireLogged(id, "fulfilling", "controller", "orders")
			requireLogged(id, "running", "app", key)
			requireLogged(id, "the unit has failed", "app", key)
		}

		poisoned := trace.TraceID{8}
		require.Equal(t, http.StatusInternalServerError, post(s.X, "poison", poisoned))
		requireLogged(poisoned, "panic in a request", "panic", "poison")
		requireLogged(poisoned, "request failed", "logger", "api")

		// Neither resyncs nor their status writes extend the trace. Raft's failures to reach x have a field that is named time.
		before := h.paths(trace.TraceID{1})
		time.Sleep(30 * time.Second)
		require.ElementsMatch(t, before, h.paths(trace.TraceID{1}))
		for _, name := range []string{"x", "y", "z"} {
			s.Isolate(name)
			time.Sleep(5 * time.Second)
		}
		s.Silence(nil)
		time.Sleep(30 * time.Second)
		require.Contains(t, h.records(t)["failed to contact"][0], "time_2")

		ctx, deleted := h.request(t, 9)
		require.NoError(t, client.For(s.Y.Client(), orders).Delete(ctx, "default", "x"))
		time.Sleep(5 * time.Second)
		requireLogged(deleted, "deleted", "object", "default/x")
		requireLogged(deleted, "cleaning up", "key", "default/x")
	})
}

func TestUnsampledRequestsLeaveNoTrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(sdktrace.NeverSample())
		fleet := agenttest.New(t, h.config(controller.Define(orders, fulfill).Owns(apps)))
		fleet.AddAgent(h.agent(func(context.Context, *agent.Task[*app]) error { return nil }))
		isAnnotated := func(ctx context.Context, name string) bool {
			_, err := client.For(fleet.Client(), orders).Create(ctx, newOrder(name))
			require.NoError(t, err)
			fleet.Advance(time.Minute)
			unit := agenttest.WaitFor(fleet, apps, "default", name, func(a *app) bool { return a.Status.Phase == agent.Succeeded })
			o := agenttest.WaitFor(fleet, orders, "default", name, func(*order) bool { return true })
			require.Equal(t, []int64{1, 1, 1}, []int64{o.Generation, unit.Generation, int64(unit.Status.Starts)})
			return len(o.Annotations) > 0 || unit.Annotations[tracing.Annotation] != ""
		}

		require.False(t, isAnnotated(t.Context(), "plain"))
		require.Empty(t, h.spans.GetSpans())

		ctx, id := h.request(t, 1)
		require.True(t, isAnnotated(ctx, "traced"))
		require.Contains(t, h.paths(id), "create orders > reconcile orders > create apps > start apps > run apps")
	})
}

func TestCoalescedWritesAreLinked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(sdktrace.NeverSample())
		var calls atomic.Int32
		slow := controller.Define(orders, func(context.Context, client.Client, *order) (controller.Result, error) {
			calls.Add(1)
			time.Sleep(10 * time.Second)
			return controller.Result{}, nil
		})
		fleet := agenttest.New(t, h.config(slow))
		_, err := client.For(fleet.Client(), orders).Create(t.Context(), newOrder("a"))
		require.NoError(t, err)
		fleet.Advance(time.Second)

		const writes = 6 // more than a key has causes
		for round := 1; round <= writes; round++ {
			ctx, _ := h.request(t, byte(round))
			require.NoError(t, setRound(ctx, fleet.Client(), "a", round))
			require.NoError(t, setRound(ctx, fleet.Client(), "a", round))
		}
		fleet.Advance(time.Minute)
		require.EqualValues(t, 2, calls.Load())
		for round := 1; round <= writes; round++ {
			inside, linked := h.named("reconcile orders", trace.TraceID{byte(round)})
			require.Len(t, slices.Concat(inside, linked), 1)
			require.Equal(t, round == writes, len(inside) == 1, "the latest write is the parent")
		}
	})
}

func TestLoopsEndTheirTrace(t *testing.T) {
	for name, c := range map[string]struct {
		reconcile func(context.Context, client.Client, *order) (controller.Result, error)
		want      int
	}{
		"requeue": {want: 1, reconcile: func(_ context.Context, _ client.Client, o *order) (controller.Result, error) {
			o.Status.Reconciles++
			return controller.Result{RequeueAfter: time.Minute}, nil
		}},
		"retry": {want: 10, reconcile: func(context.Context, client.Client, *order) (controller.Result, error) {
			return controller.Result{}, io.ErrUnexpectedEOF
		}},
		"own spec": {want: 8, reconcile: func(ctx context.Context, c client.Client, o *order) (controller.Result, error) {
			return controller.Result{MinInterval: time.Minute}, setRound(ctx, c, o.Name, o.Spec.Round+1)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h, loop := newHost(sdktrace.NeverSample()), controller.Define(orders, c.reconcile)
				loop.Config.BaseDelay, loop.Config.MaxDelay = 63*time.Second, 63*time.Second
				fleet := agenttest.New(t, h.config(loop))
				ctx, id := h.request(t, 1)
				_, err := client.For(fleet.Client(), orders).Create(ctx, newOrder("a"))
				require.NoError(t, err)
				fleet.Advance(13 * time.Minute)
				inside, _ := h.named("reconcile orders", id)
				require.Len(t, inside, c.want)
			})
		})
	}
}

func TestOnlyTheFirstRunContinuesAnOldTrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(sdktrace.AlwaysSample())
		fleet := agenttest.New(t, h.config())
		unit := apps.New()
		unit.Namespace, unit.Name, unit.Spec.Policy.Restart = "default", "late", agent.Always
		ctx, id := h.request(t, 1)
		_, err := client.For(fleet.Client(), apps).Create(ctx, unit)
		require.NoError(t, err)

		fleet.Advance(11 * time.Minute)
		fleet.AddAgent(h.agent(func(context.Context, *agent.Task[*app]) error { return io.EOF }))
		fleet.Advance(30 * time.Second)
		inside, linked := h.named("start apps", id)
		require.Len(t, inside, 1)
		require.Greater(t, len(linked), 1)
	})
}

func TestNewLeadersContinueOnlyRecentTraces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(sdktrace.AlwaysSample())
		idle := func(context.Context, client.Client, *order) (controller.Result, error) {
			return controller.Result{}, nil
		}
		fleet := agenttest.New(t, h.config(controller.Define(orders, idle)))
		ctx, id := h.request(t, 1)
		_, err := client.For(fleet.Client(), orders).Create(ctx, newOrder("a"))
		require.NoError(t, err)

		for links, wait := range []time.Duration{time.Second, 10 * time.Minute} {
			fleet.Advance(wait)
			fleet.RestartControlPlane()
			fleet.Advance(30 * time.Second)
			inside, linked := h.named("reconcile orders", id)
			require.Len(t, inside, 2)
			require.Len(t, linked, links)
		}
	})
}

func TestTracesRestartNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(sdktrace.AlwaysSample())
		fleet := agenttest.New(t, h.config())
		var runs atomic.Int32
		fleet.AddAgent(h.agent(func(ctx context.Context, _ *agent.Task[*app]) error {
			runs.Add(1)
			<-ctx.Done()
			return nil
		}))

		for i, replicas := range []int32{1, 1, 2} {
			ctx, _ := h.request(t, byte(i+1))
			_, err := client.For(fleet.Client(), appSets).CreateOrUpdate(ctx, "default", "web", func(set *agent.Set[agent.Needs]) error {
				set.Annotations, set.Spec.Replicas = nil, &replicas
				return nil
			})
			require.NoError(t, err)
			fleet.Advance(30 * time.Second)
			require.Equal(t, replicas, runs.Load())
		}
		for id, want := range map[byte]int{1: 1, 2: 0, 3: 1} {
			starts, _ := h.named("start apps", trace.TraceID{id})
			require.Len(t, starts, want, "the trace %d", id)
		}
	})
}
