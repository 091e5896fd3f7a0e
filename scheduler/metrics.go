package scheduler

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
)

// The results of an attempt, as kube-scheduler's metrics name them.
const (
	resultScheduled     = "scheduled"
	resultUnschedulable = "unschedulable"
	resultError         = "error"
)

// metrics has kube-scheduler's names, labels and buckets.
type metrics struct {
	queue     *queue
	pending   *prometheus.Desc
	attempts  *prometheus.CounterVec
	attempt   *prometheus.HistogramVec
	sli       *prometheus.HistogramVec
	algorithm prometheus.Histogram
	all       []prometheus.Collector
}

func (s *Scheduler) newMetrics() *metrics {
	buckets := prometheus.ExponentialBuckets(0.001, 2, 15)
	m := &metrics{
		queue:   s.queue,
		pending: prometheus.NewDesc("scheduler_pending_pods", "Number of pods in each queue: active, backoff or unschedulable.", []string{"queue"}, nil),
		attempts: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "scheduler_schedule_attempts_total", Help: "Number of attempts to schedule a pod, by result.",
		}, []string{"result", "profile"}),
		attempt: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "scheduler_scheduling_attempt_duration_seconds", Help: "Duration of an attempt, including the binding.", Buckets: buckets,
		}, []string{"result", "profile"}),
		sli: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "scheduler_pod_scheduling_sli_duration_seconds", Help: "Time from entering the queue until the pod is bound, over all attempts.",
			Buckets: prometheus.ExponentialBuckets(0.01, 2, 20),
		}, []string{"attempts"}),
		algorithm: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "scheduler_scheduling_algorithm_duration_seconds", Help: "Time taken to filter and score nodes for a pod.", Buckets: buckets,
		}),
	}
	for profile := range s.profiles {
		for _, result := range []string{resultScheduled, resultUnschedulable, resultError} {
			m.attempts.WithLabelValues(result, profile)
		}
	}
	m.all = []prometheus.Collector{s.panics, m.attempts, m.attempt, m.sli, m.algorithm}
	return m
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(ch chan<- *prometheus.Desc) {
	ch <- m.pending
	for _, c := range m.all {
		c.Describe(ch)
	}
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	counts := map[entryState]float64{}
	m.queue.mu.Lock()
	for _, e := range m.queue.entries {
		counts[e.state]++
	}
	m.queue.mu.Unlock()
	for state, name := range map[entryState]string{ready: "active", backingOff: "backoff", parked: "unschedulable"} {
		ch <- prometheus.MustNewConstMetric(m.pending, prometheus.GaugeValue, counts[state], name)
	}
	for _, c := range m.all {
		c.Collect(ch)
	}
}

// attempt measures and traces one attempt to place a unit. It is nil if both are disabled.
type attempt struct {
	metrics       *metrics   // may be nil
	span          trace.Span // may be nil
	profile       string
	number        int
	queued, began time.Time
}

// decided is called when the filters and scores have run. The attempt is measured from when the unit left the queue.
func (s *Scheduler) decided(ctx context.Context, e *entry, u *Unit, target *Target) (context.Context, *attempt) {
	if s.metrics == nil && s.tracer == nil {
		return ctx, nil
	}
	a := &attempt{metrics: s.metrics, profile: u.Pod.Spec.SchedulerName}
	if s.profiles[a.profile] == nil {
		a.profile = s.cfg.Name
	}
	s.queue.mu.Lock()
	a.number, a.queued, a.began = e.attempts, e.queued, e.began
	s.queue.mu.Unlock()
	if s.metrics != nil {
		s.metrics.algorithm.Observe(time.Since(a.began).Seconds())
	}
	if s.tracer != nil {
		ctx, a.span = s.tracer.Start(ctx, "schedule", trace.WithNewRoot(), trace.WithTimestamp(a.began), trace.WithAttributes( //nolint:spancheck // end ends it
			tracing.String("k8s.namespace.name", u.key.Namespace), tracing.String("keelson.object.name", u.key.Name), attribute.Int("keelson.attempt", a.number)))
		a.span.AddEvent("decided")
		if target != nil {
			a.span.SetAttributes(tracing.String("keelson.target", target.Name))
		}
	}
	return ctx, a //nolint:spancheck // the same
}

// end records the result: v is nil if the unit was bound.
func (a *attempt) end(v *Verdict) {
	if a == nil {
		return
	}
	result := resultScheduled
	var err error
	if v != nil {
		result = resultUnschedulable
		if v.Code == Failed {
			result, err = resultError, errors.New(v.failure())
		}
	}
	if a.span != nil {
		a.span.SetAttributes(tracing.String("keelson.result", result))
		if v != nil {
			a.span.SetAttributes(tracing.String("keelson.reason", v.Reason))
		}
		tracing.End(a.span, err)
	}
	if m := a.metrics; m != nil {
		m.attempts.WithLabelValues(result, a.profile).Inc()
		m.attempt.WithLabelValues(result, a.profile).Observe(time.Since(a.began).Seconds())
		if v == nil {
			attempts := "15+"
			if a.number < 15 {
				attempts = strconv.Itoa(max(a.number, 1))
			}
			m.sli.WithLabelValues(attempts).Observe(time.Since(a.queued).Seconds())
		}
	}
}
