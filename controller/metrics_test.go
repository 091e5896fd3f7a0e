package controller

import (
	"context"
	"errors"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// TestMetrics has one reconcile of each outcome, and one that runs when metrics are read, while the server is away.
func TestMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		registry := prometheus.NewPedanticRegistry()
		m, err := NewManager(local{f}, ManagerConfig{Metrics: registry, LeaderElection: &LeaderElection{Name: "lease", Identity: "a"}})
		require.NoError(t, err)
		panics := 0
		reconcile := func(ctx context.Context, key Key) (Result, error) {
			switch key.Name {
			case "later":
				return Result{RequeueAfter: time.Hour}, nil
			case "hopeless":
				return Result{}, Terminal(errors.New("hopeless"))
			case "poison":
				if panics++; panics == 1 {
					panic("poison")
				}
			case "slow":
				<-time.After(5 * time.Second)
				if ctx.Err() == nil {
					<-ctx.Done()
					return Result{}, Terminal(ctx.Err())
				}
			}
			return Result{}, nil
		}
		_, err = New(m, "c", ReconcilerFunc(reconcile), Config{Workers: 2, Timeout: 8 * time.Second}, For(kind.ConfigMap))
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- m.Run(ctx) }()
		for _, name := range []string{"fine", "later", "hopeless", "poison", "slow"} {
			create(t, f, configMap("a", name, ""))
		}
		require.NoError(t, m.Idle(t.Context()))
		_, err = client.For(f, kind.ConfigMap).Update(t.Context(), configMap("a", "slow", "again"))
		require.NoError(t, err)
		synctest.Wait()
		f.setHook(func(req *client.Request) error {
			if req.Verb == client.Watch && req.Kind == kind.ConfigMap.Kind() {
				return apierrors.NewServiceUnavailable("away")
			}
			return nil
		})
		f.disconnect(io.EOF)
		<-time.After(3 * time.Second)
		require.NoError(t, testutil.GatherAndCompare(registry, strings.NewReader(`
# HELP controller_runtime_active_workers Workers that reconcile now.
# TYPE controller_runtime_active_workers gauge
controller_runtime_active_workers{controller="c"} 1
# HELP controller_runtime_max_concurrent_reconciles Workers of a controller.
# TYPE controller_runtime_max_concurrent_reconciles gauge
controller_runtime_max_concurrent_reconciles{controller="c"} 2
# HELP controller_runtime_reconcile_errors_total Reconciles that failed.
# TYPE controller_runtime_reconcile_errors_total counter
controller_runtime_reconcile_errors_total{controller="c"} 3
# HELP controller_runtime_reconcile_panics_total Reconciles that panicked.
# TYPE controller_runtime_reconcile_panics_total counter
controller_runtime_reconcile_panics_total{controller="c"} 1
# HELP controller_runtime_reconcile_timeouts_total Reconciles whose Config.Timeout was over.
# TYPE controller_runtime_reconcile_timeouts_total counter
controller_runtime_reconcile_timeouts_total{controller="c"} 1
# HELP controller_runtime_reconcile_total Reconciles that have ended, by result: success, error, requeue_after.
# TYPE controller_runtime_reconcile_total counter
controller_runtime_reconcile_total{controller="c",result="error"} 3
controller_runtime_reconcile_total{controller="c",result="requeue_after"} 1
controller_runtime_reconcile_total{controller="c",result="success"} 2
# HELP controller_runtime_terminal_reconcile_errors_total Reconciles that failed for good.
# TYPE controller_runtime_terminal_reconcile_errors_total counter
controller_runtime_terminal_reconcile_errors_total{controller="c"} 2
# HELP keelson_informer_disconnected_seconds Time since an informer lost its watch: its objects may be that old. 0 while it has one.
# TYPE keelson_informer_disconnected_seconds gauge
keelson_informer_disconnected_seconds{resource="configmaps"} 3
# HELP keelson_informer_objects Objects that informers have.
# TYPE keelson_informer_objects gauge
keelson_informer_objects{resource="configmaps"} 5
# HELP keelson_informer_untold_changes Changes that informers have and handlers have not been told.
# TYPE keelson_informer_untold_changes gauge
keelson_informer_untold_changes{resource="configmaps"} 0
# HELP leader_election_master_status 1 if this process leads, by the name of the lease.
# TYPE leader_election_master_status gauge
leader_election_master_status{name="lease"} 1
# HELP workqueue_adds_total Keys that became ready.
# TYPE workqueue_adds_total counter
workqueue_adds_total{controller="c",name="c"} 7
# HELP workqueue_depth Keys that are ready and wait for a worker.
# TYPE workqueue_depth gauge
workqueue_depth{controller="c",name="c"} 0
# HELP workqueue_longest_running_processor_seconds Time of the reconcile that has run for longest.
# TYPE workqueue_longest_running_processor_seconds gauge
workqueue_longest_running_processor_seconds{controller="c",name="c"} 3
# HELP workqueue_retries_total Keys that were added with a delay: retries and RequeueAfter.
# TYPE workqueue_retries_total counter
workqueue_retries_total{controller="c",name="c"} 2
# HELP workqueue_unfinished_work_seconds Time that has gone into reconciles which have not ended, in all.
# TYPE workqueue_unfinished_work_seconds gauge
workqueue_unfinished_work_seconds{controller="c",name="c"} 3
`), slices.DeleteFunc(metricNames(t), func(name string) bool {
			return regexp.MustCompile("duration|reconcile_time|lag").MatchString(name)
		})...))
		families, err := registry.Gather()
		require.NoError(t, err)
		sums := map[string]float64{}
		for _, f := range families {
			if h := f.GetMetric()[0].GetHistogram(); h != nil {
				require.Positive(t, h.GetSampleCount(), f.GetName())
				sums[f.GetName()] = h.GetSampleSum()
			}
		}
		require.Equal(t, map[string]float64{
			"controller_runtime_reconcile_time_seconds": 8, "workqueue_work_duration_seconds": 8,
			"workqueue_queue_duration_seconds": 0, "keelson_informer_lag_seconds": 0,
		}, sums)

		other, err := NewManager(f, ManagerConfig{Metrics: registry})
		require.NoError(t, err)
		require.ErrorContains(t, other.Run(t.Context()), "WrapRegistererWith")
		cancel()
		require.NoError(t, <-done)
		families, err = registry.Gather()
		require.NoError(t, err)
		require.Empty(t, families, "the manager has ended")
	})
}

func metricNames(t *testing.T) (names []string) {
	m, err := NewManager(nil, ManagerConfig{Metrics: prometheus.NewRegistry()})
	require.NoError(t, err)
	_, err = New(m, "rows", ReconcilerFunc(succeed), Config{})
	require.NoError(t, err)
	descs := make(chan *prometheus.Desc)
	go func() {
		defer close(descs)
		for _, c := range m.metrics.pending {
			c.Describe(descs)
		}
	}()
	for d := range descs {
		name, _, _ := strings.Cut(strings.TrimPrefix(d.String(), `Desc{fqName: "`), `"`)
		names = append(names, name)
	}
	return names
}

// TestMetricsAreThere has docs/metrics.md name no metric that nobody tells, and begin the name of each that is told.
func TestMetricsAreThere(t *testing.T) {
	text, err := os.ReadFile("../docs/metrics.md")
	require.NoError(t, err)
	named := regexp.MustCompile("(?:controller_runtime|workqueue|leader_election|keelson_informer)_[a-z_]+").FindAllString(string(text), -1)
	require.NotEmpty(t, named)
	beginnings := regexp.MustCompile(`\b[a-z_]+_\b`).FindAllString(string(text), -1)
	require.Subset(t, metricNames(t), named)
	for _, name := range metricNames(t) {
		require.Regexp(t, "^("+strings.Join(beginnings, "|")+")", name)
	}
}
