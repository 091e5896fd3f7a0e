package apimetrics

import (
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Request holds the labels of a request. The caller must take each from a bounded set.
type Request struct {
	Verb, Group, Version, Resource, Subresource, Scope, Component, DryRun string
	Code                                                                  int
}

// requests holds the metrics of HTTP requests.
type requests struct {
	total, terminated *prometheus.CounterVec
	duration, sli     *prometheus.HistogramVec
	deprecated        *prometheus.GaugeVec

	mu     sync.RWMutex
	series map[Request]series // saves three lookups by label values per request
}

type series struct {
	total         prometheus.Counter
	duration, sli prometheus.Observer
}

func newRequests(native bool) *requests {
	labels := []string{"verb", "group", "version", "resource", "subresource", "scope", "component"}
	buckets := []float64{0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1, 1.25, 1.5, 2, 3, 4, 5, 6, 8, 10, 15, 20, 30, 45, 60}
	histogram := func(name, help string, buckets []float64, labels []string) *prometheus.HistogramVec {
		opts := prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets}
		if native {
			opts.NativeHistogramBucketFactor, opts.NativeHistogramMaxBucketNumber = 1.1, 160
		}
		return prometheus.NewHistogramVec(opts, labels)
	}
	return &requests{
		total: prometheus.NewCounterVec(prometheus.CounterOpts{Name: "apiserver_request_total", Help: "Number of completed HTTP requests."},
			slices.Concat(labels, []string{"dry_run", "code"})),
		terminated: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "apiserver_request_terminations_total", Help: "Number of requests that flow control rejected or that timed out.",
		}, slices.Concat(labels, []string{"code"})),
		deprecated: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "apiserver_requested_deprecated_apis", Help: "1 for each deprecated API that was requested."},
			[]string{"group", "version", "resource", "subresource", "removed_release"}),
		duration: histogram("apiserver_request_duration_seconds", "Latency of HTTP requests.", buckets, slices.Concat(labels, []string{"dry_run"})),
		sli:      histogram("apiserver_request_sli_duration_seconds", "Latency of HTTP requests, without admission webhooks and queue waits.", buckets[2:], labels),
		series:   map[Request]series{},
	}
}

// Observe records a completed request.
func (m *Metrics) Observe(r Request, took time.Duration, waits *Waits) {
	q := m.requests
	q.mu.RLock()
	s, ok := q.series[r]
	q.mu.RUnlock()
	if !ok {
		v := []string{r.Verb, r.Group, r.Version, r.Resource, r.Subresource, r.Scope, r.Component, r.DryRun, strconv.Itoa(r.Code)}
		q.mu.Lock()
		s = series{q.total.WithLabelValues(v...), q.duration.WithLabelValues(v[:8]...), q.sli.WithLabelValues(v[:7]...)}
		q.series[r] = s
		q.mu.Unlock()
	}
	s.total.Inc()
	s.duration.Observe(took.Seconds())
	s.sli.Observe(max(0, took-time.Duration(waits.nanoseconds.Load())).Seconds())
}

// Terminated records a request that the server ended to protect itself. Call Observe too.
func (m *Metrics) Terminated(r Request) {
	m.requests.terminated.WithLabelValues(r.Verb, r.Group, r.Version, r.Resource, r.Subresource, r.Scope, r.Component, strconv.Itoa(r.Code)).Inc()
}

// Deprecated records a request for a deprecated API. removed is the release that no longer serves it, such as 1.40, or empty.
func (m *Metrics) Deprecated(group, version, resource, subresource, removed string) {
	m.requests.deprecated.WithLabelValues(group, version, resource, subresource, removed).Set(1)
}

// Forget deletes the series for which gone returns true, such as those of a deleted CRD.
func (m *Metrics) Forget(gone func(Request) bool) {
	q := m.requests
	q.mu.Lock()
	defer q.mu.Unlock()
	maps.DeleteFunc(q.series, func(r Request, _ series) bool {
		if !gone(r) {
			return false
		}
		v := []string{r.Verb, r.Group, r.Version, r.Resource, r.Subresource, r.Scope, r.Component, r.DryRun, strconv.Itoa(r.Code)}
		q.total.DeleteLabelValues(v...)
		q.duration.DeleteLabelValues(v[:8]...)
		q.sli.DeleteLabelValues(v[:7]...)
		q.terminated.DeleteLabelValues(slices.Delete(v, 7, 8)...)
		q.deprecated.DeletePartialMatch(prometheus.Labels{"group": r.Group, "version": r.Version, "resource": r.Resource})
		return true
	})
}
