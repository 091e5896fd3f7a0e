package workloop

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// metrics is the collector of one loop. Names, labels and buckets are those of controller-runtime, so that its dashboards
// work. The loop's name is a constant label, so that any number of loops can share a registry. A nil *metrics counts nothing.
type metrics struct {
	all []prometheus.Collector

	succeeded, requeued, failed         prometheus.Counter
	errors, terminals, panics, timeouts prometheus.Counter
	reconciling, waiting, working       func() prometheus.Observer
}

// stats holds the metric values of a queue.
type stats struct {
	ready, running      int
	adds, delays        uint64
	unfinished, longest time.Duration // the sum and the maximum of the ages of running reconciles
}

// Collector returns the loop's metrics. It needs Config.Metrics.
func (l *Loop[K, C]) Collector() prometheus.Collector { return l.metrics }

func (l *Loop[K, C]) stats() stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := stats{ready: l.ready.len + l.background.len, running: l.running.len, adds: l.adds, delays: l.delays}
	for it := l.running.first; it != nil; it = it.next {
		age := l.now().sub(it.began)
		s.unfinished += age
		s.longest = max(s.longest, age)
	}
	return s
}

func newMetrics(loop string, workers int, read func() stats) *metrics {
	ofLoop := func(name, help string) prometheus.Opts {
		return prometheus.Opts{Name: "controller_runtime_" + name, Help: help, ConstLabels: prometheus.Labels{"controller": loop}}
	}
	ofQueue := func(name, help string) prometheus.Opts {
		return prometheus.Opts{Name: "workqueue_" + name, Help: help, ConstLabels: prometheus.Labels{"controller": loop, "name": loop}}
	}
	m := &metrics{}
	result := func(value string) prometheus.Counter {
		opts := ofLoop("reconcile_total", "Reconciles that have ended, by result: success, error, requeue_after.")
		opts.ConstLabels["result"] = value
		return m.counter(opts)
	}
	m.succeeded, m.requeued, m.failed = result("success"), result("requeue_after"), result("error")
	m.errors = m.counter(ofLoop("reconcile_errors_total", "Reconciles that failed."))
	m.terminals = m.counter(ofLoop("terminal_reconcile_errors_total", "Reconciles that failed for good."))
	m.panics = m.counter(ofLoop("reconcile_panics_total", "Reconciles that panicked."))
	m.timeouts = m.counter(ofLoop("reconcile_timeouts_total", "Reconciles whose Config.Timeout was over."))

	fine := []float64{0.005, 0.01, 0.025, 0.05, 0.1, 0.15, 0.2, 0.25, 0.3, 0.35, 0.4, 0.45, 0.5, 0.6, 0.7, 0.8, 0.9, 1.0,
		1.25, 1.5, 1.75, 2.0, 2.5, 3.0, 3.5, 4.0, 4.5, 5, 6, 7, 8, 9, 10, 15, 20, 25, 30, 40, 50, 60}
	wide := prometheus.ExponentialBuckets(10e-9, 10, 12) // 10 ns to 1,000 s
	m.reconciling = m.histogram(ofLoop("reconcile_time_seconds", "Time of a reconcile."), fine)
	m.waiting = m.histogram(ofQueue("queue_duration_seconds", "Time from a key's being ready to its reconcile."), wide)
	m.working = m.histogram(ofQueue("work_duration_seconds", "Time for which a key was worked on."), wide)

	m.gaugeFunc(ofLoop("max_concurrent_reconciles", "Workers of a controller."), func() float64 { return float64(workers) })
	m.gaugeFunc(ofLoop("active_workers", "Workers that reconcile now."), func() float64 { return float64(read().running) })
	m.gaugeFunc(ofQueue("depth", "Keys that are ready and wait for a worker."), func() float64 { return float64(read().ready) })
	m.gaugeFunc(ofQueue("unfinished_work_seconds", "Time that has gone into reconciles which have not ended, in all."),
		func() float64 { return read().unfinished.Seconds() })
	m.gaugeFunc(ofQueue("longest_running_processor_seconds", "Time of the reconcile that has run for longest."),
		func() float64 { return read().longest.Seconds() })
	m.counterFunc(ofQueue("adds_total", "Keys that became ready."), func() float64 { return float64(read().adds) })
	m.counterFunc(ofQueue("retries_total", "Keys that were added with a delay: retries and RequeueAfter."),
		func() float64 { return float64(read().delays) })
	return m
}

func (m *metrics) counter(opts prometheus.Opts) prometheus.Counter {
	c := prometheus.NewCounter(prometheus.CounterOpts(opts))
	m.all = append(m.all, c)
	return c
}

// histogram adds a histogram whose series appear at its first use, since many controllers of a cluster never run.
func (m *metrics) histogram(opts prometheus.Opts, buckets []float64) func() prometheus.Observer {
	vec := prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: opts.Name, Help: opts.Help, ConstLabels: opts.ConstLabels, Buckets: buckets,
	}, nil)
	m.all = append(m.all, vec)
	return sync.OnceValue(func() prometheus.Observer { return vec.WithLabelValues() })
}

func (m *metrics) gaugeFunc(opts prometheus.Opts, value func() float64) {
	m.all = append(m.all, prometheus.NewGaugeFunc(prometheus.GaugeOpts(opts), value))
}

func (m *metrics) counterFunc(opts prometheus.Opts, value func() float64) {
	m.all = append(m.all, prometheus.NewCounterFunc(prometheus.CounterOpts(opts), value))
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, c := range m.all {
		c.Describe(ch)
	}
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	for _, c := range m.all {
		c.Collect(ch)
	}
}

func (m *metrics) reconciled(o *outcome, waited, took time.Duration) {
	if m == nil {
		return
	}
	switch {
	case o.err != nil:
		m.failed.Inc()
		m.errors.Inc()
	case o.RequeueAfter > 0:
		m.requeued.Inc()
	default:
		m.succeeded.Inc()
	}
	if o.terminal {
		m.terminals.Inc()
	}
	m.reconciling().Observe(took.Seconds())
	m.waiting().Observe(waited.Seconds())
	m.working().Observe(took.Seconds())
}

func (m *metrics) panicked() {
	if m != nil {
		m.panics.Inc()
	}
}

func (m *metrics) timedOut() {
	if m != nil {
		m.timeouts.Inc()
	}
}
