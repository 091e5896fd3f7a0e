package e2e_test

import (
	"context"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// spanLog is a TracerProvider that records each ended span as the names of its ancestors and its own.
type spanLog struct {
	noop.TracerProvider
	mu    sync.Mutex
	ended []string
	texts []string // the descriptions of statuses, and the attributes at the start as KEY=VALUE
}

type spanLogTracer struct {
	noop.Tracer
	log *spanLog
}

type loggedSpan struct {
	noop.Span
	log          *spanLog
	path, status string
}

func (l *spanLog) Tracer(string, ...trace.TracerOption) trace.Tracer { return spanLogTracer{log: l} }

func (t spanLogTracer) Start(ctx context.Context, name string, opts ...trace.SpanStartOption) (context.Context, trace.Span) {
	s := &loggedSpan{log: t.log, path: name}
	cfg := trace.NewSpanStartConfig(opts...)
	for _, a := range cfg.Attributes() {
		t.log.note(string(a.Key) + "=" + a.Value.AsString())
	}
	for _, link := range cfg.Links() {
		t.log.note("link=" + link.SpanContext.TraceID().String())
	}
	if parent, ok := trace.SpanFromContext(ctx).(*loggedSpan); ok && !cfg.NewRoot() {
		s.path = parent.path + " > " + name
	} else if remote := trace.SpanContextFromContext(ctx); remote.IsRemote() {
		s.path = remote.TraceID().String() + " > " + name
	}
	return trace.ContextWithSpan(ctx, s), s
}

func (s *loggedSpan) IsRecording() bool { return true }

func (s *loggedSpan) SetStatus(code codes.Code, description string) {
	s.status = " " + code.String()
	s.log.note(description)
}

func (l *spanLog) note(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.texts = append(l.texts, text)
}

func (s *loggedSpan) End(...trace.SpanEndOption) {
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	s.log.ended = append(s.log.ended, s.path+s.status)
}

func deploymentManifest(name, cpu string) string {
	return fmt.Sprintf(`{"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": %[1]q, "namespace": "default"}, "spec": {
		"selector": {"matchLabels": {"app": %[1]q}}, "template": {"metadata": {"labels": {"app": %[1]q}}, "spec": {
		"containers": [{"name": "main", "image": "app", "command": ["serve"], "resources": {"requests": {"cpu": %[2]q}}}]}}}}`, name, cpu)
}

func TestTraces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const caller = "4bf92f3577b34da6a3ce929d0e0e4736"
		spans := &spanLog{}
		cluster := start(t, keelson.Config{TracerProvider: spans, Nodes: []keelson.NodeConfig{{Name: "n", Runtime: runtimetest.New(runtimetest.Config{})}}})
		send := func(user authn.User, method, path, body string) int {
			w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, strings.NewReader(body))
			r.Header.Set("Content-Type", "application/json")
			r.Header.Set("Traceparent", "00-"+caller+"-00f067aa0ba902b7-01")
			cluster.HandlerFor(user).ServeHTTP(w, r)
			return w.Code
		}
		const deployments = "/apis/apps/v1/namespaces/default/deployments"
		require.Equal(t, http.StatusCreated, send(authn.System("admin"), http.MethodPost, deployments, deploymentManifest("web", "1m")))
		require.Equal(t, http.StatusConflict, send(authn.System("admin"), http.MethodPost, deployments, deploymentManifest("web", "1m")))
		send(authn.Anonymous(), http.MethodGet, "/healthz", "")
		send(authn.Anonymous(), "BREW", "/caf%e9", "")
		send(authn.System("admin"), http.MethodDelete, "/api/v1/namespaces/caf%e9/secrets/caf%e9", "")
		send(authn.User{Name: "caf\xe9"}, http.MethodGet, "/livez", "")
		time.Sleep(time.Minute)
		spans.mu.Lock()
		defer spans.mu.Unlock()
		const create = caller + " > POST deployments > create deployments"
		require.Subset(t, spans.ended, []string{
			caller + " > POST deployments", create, create + " Error",
			create + " > mutating admission", create + " > validating admission", create + " > commit",
			"reconcile deployment", "reconcile deployment > create replicasets > commit",
			"schedule", "schedule > create pods/binding > commit",
			"GET /healthz", // an anonymous caller's trace is not continued
			"GET /livez",   // nor is an unprivileged one's
		})
		require.Subset(t, spans.texts, []string{"url.path=/caf%e9", "url.scheme=http", "http.request.method=_OTHER", "link=" + caller})
		for _, text := range append(spans.texts, spans.ended...) {
			require.True(t, utf8.ValidString(text), "%q", text)
		}
	})
}

func TestAdmissionWebhooksContinueTraces(t *testing.T) {
	received := make(chan string, 1)
	hook := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case received <- r.Header.Get("Traceparent"):
		default:
		}
		http.Error(w, "ignored", http.StatusInternalServerError)
	}))
	defer hook.Close()
	cluster := start(t, keelson.Config{TracerProvider: noop.NewTracerProvider()}) // its spans keep their parent's context
	ca := base64.StdEncoding.EncodeToString(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: hook.Certificate().Raw}))
	_, err := client.Apply(t.Context(), cluster.Client(), cluster.Kinds(), fmt.Appendf(nil, `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: traced}
webhooks:
- {name: traced.example.com, admissionReviewVersions: [v1], sideEffects: None, failurePolicy: Ignore, clientConfig: {url: %q, caBundle: %s},
  rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [secrets]}]}
`, hook.URL, ca))
	require.NoError(t, err)
	const parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	require.Eventually(t, func() bool {
		r := httptest.NewRequest(http.MethodPost, "/api/v1/namespaces/default/secrets", strings.NewReader(`{"metadata": {"generateName": "s"}}`))
		r.Header.Set("Content-Type", "application/json")
		r.Header.Set("Traceparent", parent)
		cluster.HandlerFor(authn.System("admin")).ServeHTTP(httptest.NewRecorder(), r)
		return len(received) > 0
	}, time.Minute, 50*time.Millisecond)
	require.Equal(t, parent, <-received)
}

// TestSeriesAreBounded checks that the metrics of the control plane do not grow with the number of objects.
func TestSeriesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := prometheus.NewPedanticRegistry()
		cluster := start(t, keelson.Config{Metrics: registry, Nodes: []keelson.NodeConfig{{Name: "chosen", Runtime: runtimetest.New(runtimetest.Config{})}}})
		require.NoError(t, cluster.Ready(t.Context()))
		for i := range 5 {
			for name, cpu := range map[string]string{"small": "1m", "large": "100000"} {
				_, err := client.Apply(t.Context(), cluster.Client(), cluster.Kinds(), []byte(deploymentManifest(fmt.Sprint("chosen-", name, i), cpu)))
				require.NoError(t, err)
			}
		}
		time.Sleep(time.Minute)
		w := httptest.NewRecorder()
		promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
		metrics := w.Body.String()
		require.Empty(t, regexp.MustCompile(`.*chosen.*`).FindString(metrics))
		for _, want := range []string{
			`scheduler_pending_pods{queue="unschedulable"} 5`, `scheduler_pending_pods{queue="active"} 0`,
			`scheduler_schedule_attempts_total{profile="default-scheduler",result="scheduled"} 5`,
			`scheduler_scheduling_attempt_duration_seconds_count{profile="default-scheduler",result="scheduled"} 5`,
		} {
			require.True(t, strings.Contains(metrics, want+"\n"), "want %s in %q", want, regexp.MustCompile(`(?m)^scheduler_(pending|schedule_).*`).FindAllString(metrics, -1))
		}
	})
}

func adminAndOther() map[string]authn.User {
	return map[string]authn.User{"admin": {Name: "admin", Groups: []string{authn.GroupMasters}}, "other": {Name: "other"}}
}

func TestAPIServerServesAllMetricsAndProfiles(t *testing.T) {
	registry := prometheus.NewPedanticRegistry()
	cluster := start(t, keelson.Config{Listen: "127.0.0.1:0", Tokens: adminAndOther(), Metrics: registry})
	cfg, err := cluster.Kubeconfig(t.Context())
	require.NoError(t, err)
	hc := trusting(t, cfg.CAData)
	for path, want := range map[string][]string{
		"/metrics":                       {"keelson_store_revision ", "go_goroutines ", `apiserver_resource_objects{group="",resource="namespaces"} `},
		"/debug/pprof/goroutine?debug=1": {"goroutine profile"},
	} {
		for token, wantCode := range map[string]int{"": http.StatusUnauthorized, "other": http.StatusForbidden} {
			code, _ := getWithToken(t, hc, cluster.URL()+path, token)
			require.Equal(t, wantCode, code, path)
		}
		_, body := getWithToken(t, hc, cluster.URL()+path, "admin")
		for _, text := range want {
			require.True(t, strings.Contains(body, text), "%s lacks %s", path, text)
		}
	}
	w := httptest.NewRecorder()
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	require.True(t, strings.Contains(w.Body.String(), `apiserver_request_total{code="403"`), "Config.Metrics has those of requests")

	_, pattern := http.DefaultServeMux.Handler(httptest.NewRequest(http.MethodGet, "/debug/pprof/", nil))
	require.Empty(t, pattern, "importing Keelson must not publish profiles")
}

// BenchmarkMeasuredRequests sends the cheapest read and write over HTTPS. Metrics cannot be turned off, so their cost is their
// share of this benchmark's CPU profile: go tool pprof -top -focus 'client_golang|apimetrics|Handler..measure|[mM]etrics\)'.
func BenchmarkMeasuredRequests(b *testing.B) {
	cluster := start(b, keelson.Config{Listen: "127.0.0.1:0", Tokens: adminAndOther()})
	cfg, err := cluster.Kubeconfig(b.Context())
	require.NoError(b, err)
	hc := trusting(b, cfg.CAData)
	send := func(method, path, body string) {
		r, err := http.NewRequestWithContext(b.Context(), method, cluster.URL()+"/api/v1/namespaces/default/configmaps"+path, strings.NewReader(body))
		require.NoError(b, err)
		r.Header.Set("Authorization", "Bearer admin")
		r.Header.Set("Content-Type", "application/json")
		resp, err := hc.Do(r)
		require.NoError(b, err)
		_, err = io.Copy(io.Discard, resp.Body)
		require.NoError(b, err)
		require.NoError(b, resp.Body.Close())
		require.Less(b, resp.StatusCode, 300)
	}
	send(http.MethodPost, "", `{"metadata": {"name": "c"}}`)
	b.Run("get", func(b *testing.B) {
		for b.Loop() {
			send(http.MethodGet, "/c", "")
		}
	})
	b.Run("update", func(b *testing.B) {
		for i := 0; b.Loop(); i++ {
			send(http.MethodPut, "/c", fmt.Sprintf(`{"metadata": {"name": "c"}, "data": {"n": "%d"}}`, i))
		}
	})
}
