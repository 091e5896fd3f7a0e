package main

import (
	"bufio"
	"context"
	"encoding/json/v2"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/logging"
)

// deployment has three replicas in virtual time.
type deployment struct {
	*agenttest.Fleet
	t     *testing.T
	host  host
	logs  strings.Builder
	spans *tracetest.SpanRecorder
}

func deploy(t *testing.T) *deployment {
	d := &deployment{t: t, spans: tracetest.NewSpanRecorder()}
	d.host.log = slog.New(slog.NewTextHandler(&d.logs, nil))
	d.host.traces = sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(d.spans))
	process := func() host { return host{log: d.host.log, traces: d.host.traces, metrics: prometheus.NewRegistry()} }
	d.Fleet = agenttest.NewHA(t, process().config(), process().config(), process().config())
	return d
}

// rest returns the API of a replica's current process.
func (d *deployment) rest(m *agenttest.Member) http.Handler {
	keys, err := parseKeys("acme=acme-key,globex=globex-key")
	require.NoError(d.t, err)
	cp := m.ControlPlane()
	return (&api{host: d.host, client: cp.Client(), health: cp.Health, keys: keys, stopping: d.t.Context()}).handler()
}

func (d *deployment) call(m *agenttest.Member, tenant, method, path, body string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequestWithContext(d.t.Context(), method, path, strings.NewReader(body)), httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+tenant+"-key")
	d.rest(m).ServeHTTP(w, r)
	return w
}

func (d *deployment) put(m *agenttest.Member, tenant, name string, partitions int) int {
	return d.call(m, tenant, "PUT", "/connectors/"+name, fmt.Sprintf(`{"partitions": %d}`, partitions)).Code
}

func (d *deployment) get(m *agenttest.Member, tenant, name string) (v view) {
	d.t.Helper()
	w := d.call(m, tenant, "GET", "/connectors/"+name, "")
	require.NoError(d.t, json.Unmarshal(w.Body.Bytes(), &v), w.Body.String())
	return v
}

// subscribe returns a function that reads a tenant's event stream up to the next line that contains a text, and returns what it has read.
func (d *deployment) subscribe(m *agenttest.Member, tenant string) func(text string) string {
	server := httptest.NewTestServer(d.t, d.rest(m))
	ctx, cancel := context.WithTimeout(d.t.Context(), 5*time.Minute)
	d.t.Cleanup(cancel)
	r, err := http.NewRequestWithContext(ctx, "GET", "http://service.test/events", nil)
	require.NoError(d.t, err)
	r.Header.Set("Authorization", "Bearer "+tenant+"-key")
	response, err := server.Client().Do(r)
	require.NoError(d.t, err)
	d.t.Cleanup(func() { _ = response.Body.Close() })

	lines := bufio.NewReader(response.Body)
	return func(text string) (read string) {
		d.t.Helper()
		for !strings.Contains(read, text) {
			line, err := lines.ReadString('\n')
			require.NoError(d.t, err, read)
			read += line
		}
		return read
	}
}

func TestFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := deploy(t)
		first := d.Join("a")
		leader, other := d.Members()[0], d.Members()[1]
		require.Same(t, leader, d.Leader())
		readEvents := d.subscribe(other, "acme")
		require.Equal(t, http.StatusOK, d.put(leader, "globex", "private", 1))
		require.Equal(t, http.StatusOK, d.put(leader, "acme", "orders", 2))
		require.NotContains(t, readEvents(`"running":2`), "private")

		t.Log("the replica that runs the controllers is cut off")
		leader.Cut()
		require.Equal(t, http.StatusServiceUnavailable, d.put(leader, "acme", "lost", 1))
		require.Equal(t, http.StatusServiceUnavailable, d.call(leader, "", "GET", "/readyz", "").Code)
		require.NotSame(t, leader, d.Leader())
		require.Equal(t, http.StatusOK, d.put(other, "acme", "orders", 3))
		readEvents(`"running":3`)
		d.Advance(time.Minute)
		before := agenttest.WaitFor(d.Fleet, partitions, "acme", "orders-0", func(p *Partition) bool { return p.Status.Offset > 10 })
		require.EqualValues(t, 1, before.Status.Starts, "the failover has interrupted no partition")

		t.Log("a worker crashes, and another resumes at its checkpoints")
		d.Join("b")
		first.Crash()
		agenttest.WaitFor(d.Fleet, partitions, "acme", "orders-0", func(p *Partition) bool { return p.Status.Agent == "b" })
		d.Advance(10 * time.Second)
		after := agenttest.WaitFor(d.Fleet, partitions, "acme", "orders-0", func(p *Partition) bool { return p.Status.Available() })
		require.Greater(t, after.Status.Offset, before.Status.Offset)

		t.Log("the replica returns")
		leader.Heal()
		d.Advance(15 * time.Second)
		require.Equal(t, 3, d.get(leader, "acme", "orders").Running)
		require.Equal(t, http.StatusOK, d.put(leader, "acme", "orders", 1))
		agenttest.WaitGone(d.Fleet, partitions, "acme", "orders-2")
		require.Equal(t, http.StatusOK, d.call(leader, "acme", "DELETE", "/connectors/orders", "").Code)
		readEvents("event: DELETED")
		agenttest.WaitGone(d.Fleet, partitions, "acme", "orders-0")
	})
}

func TestTenants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := deploy(t)
		m := d.Leader()

		t.Log("of twelve requests that race at three replicas, four fit")
		results := make(chan int)
		for i := range 12 {
			go func() { results <- d.put(d.Members()[i%3], "acme", fmt.Sprint("c", i), 2) }()
		}
		counts := map[int]int{}
		for range 12 {
			counts[<-results]++
		}
		require.Equal(t, map[int]int{http.StatusOK: 4, http.StatusForbidden: 8}, counts)

		t.Log("each tenant has a limit of its own, which counts what exists")
		require.Equal(t, http.StatusOK, d.put(m, "globex", "large", 8))
		require.Contains(t, d.call(m, "globex", "PUT", "/connectors/large", `{"partitions": 9}`).Body.String(), "exceed your limit of 8")
		require.Equal(t, http.StatusOK, d.put(m, "globex", "large", 5))
		require.Equal(t, http.StatusOK, d.put(m, "globex", "small", 3))
		_, err := client.For(d.Client(), tenants).Mutate(t.Context(), "", "globex", func(tenant *Tenant) error {
			tenant.Spec.MaxPartitions = 9
			return nil
		})
		require.NoError(t, err)
		require.Equal(t, http.StatusOK, d.put(m, "globex", "small", 4))

		t.Log("the writes of one transaction count together")
		require.NoError(t, ensureTenant(t.Context(), d.Client(), "initech"))
		create := func(name string) *client.Request {
			connector := &Connector{Namespace: "initech", Name: name, Spec: ConnectorSpec{Partitions: 5}}
			return &client.Request{Verb: client.Create, Kind: connectors.Kind(), Namespace: "initech", Object: connector}
		}
		_, err = client.Transact(t.Context(), d.Client(), create("a"), create("b"))
		require.ErrorContains(t, err, "10 partitions exceed your limit of 8")

		t.Log("bad requests")
		require.Equal(t, http.StatusNotFound, d.call(m, "acme", "GET", "/connectors/large", "").Code)
		require.Equal(t, http.StatusUnauthorized, d.put(m, "unknown", "a", 1))
		require.Equal(t, http.StatusUnprocessableEntity, d.put(m, "globex", "large", 0))
		require.Equal(t, http.StatusBadRequest, d.put(m, "globex", strings.Repeat("a", 51), 1))
		require.Equal(t, http.StatusBadRequest, d.call(m, "globex", "PUT", "/connectors/large", `{"partition": 1}`).Code)
	})
}

func TestLogsAndTraces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := deploy(t)
		d.AddAgent(agent.Config{Object: &Worker{Name: "a"}, Logger: logging.FromSlog(d.host.log), TracerProvider: d.host.traces})
		require.Equal(t, http.StatusOK, d.put(d.Members()[2], "acme", "orders", 1))
		agenttest.WaitFor(d.Fleet, connectors, "acme", "orders", func(c *Connector) bool { return c.Status.Running == 1 })

		byTrace, request := map[string]string{}, ""
		for _, span := range d.spans.Started() {
			id := span.SpanContext().TraceID().String()
			byTrace[id] += span.Name() + "\n"
			if span.Name() == "PUT /connectors/{name}" {
				request = id
			}
		}
		require.Regexp(t, `(?ms)^reconcile.*^run`, byTrace[request])
		require.Regexp(t, `msg="added a partition".* key=acme/orders`, d.logs.String())
		require.Regexp(t, `msg=resuming.* partition=acme/orders-0`, d.logs.String())
	})
}
