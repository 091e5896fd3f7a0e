package proxy

import (
	"fmt"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
)

// maxTriggers bounds the changes that are remembered while the dataplane fails.
const maxTriggers = 10000

// metrics has kube-proxy's names and buckets, without its label ip_family: one sync serves both families. The methods do
// nothing on nil.
type metrics struct {
	syncs, programming prometheus.Histogram
	lastSync           prometheus.Gauge
	created            time.Time

	mu       sync.Mutex
	triggers []time.Time // of changes to endpoints that are not yet in the dataplane, in order of arrival
}

func newMetrics() *metrics {
	buckets := prometheus.LinearBuckets(0.25, 0.25, 2)
	buckets = append(buckets, prometheus.LinearBuckets(1, 1, 59)...)
	buckets = append(buckets, prometheus.LinearBuckets(60, 5, 12)...)
	buckets = append(buckets, prometheus.LinearBuckets(120, 30, 7)...)
	return &metrics{
		created: time.Now(),
		syncs: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "kubeproxy_sync_proxy_rules_duration_seconds", Help: "Duration of a sync of the dataplane.", Buckets: prometheus.ExponentialBuckets(0.001, 2, 15),
		}),
		programming: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "kubeproxy_network_programming_duration_seconds", Help: "Time from a change of endpoints until the dataplane has it.", Buckets: buckets,
		}),
		lastSync: prometheus.NewGauge(prometheus.GaugeOpts{Name: "kubeproxy_sync_proxy_rules_last_timestamp_seconds", Help: "Unix time of the last successful sync."}),
	}
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(m, ch) }

// Collect implements prometheus.Collector.
func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	ch <- m.syncs
	ch <- m.programming
	ch <- m.lastSync
}

// register registers the metrics with r until the returned function is called.
func (m *metrics) register(r prometheus.Registerer) (func(), error) {
	if m == nil {
		return func() {}, nil
	}
	if err := r.Register(m); err != nil {
		return nil, fmt.Errorf("proxy.Config.Metrics: %w: several proxies need a registerer each, or labels", err)
	}
	return func() { r.Unregister(m) }, nil
}

// sliceChanged records when a change was triggered: at the time in the slice's annotation, or now if it has none. Call it before marking
// the Service as dirty, so that a sync follows.
func (m *metrics) sliceChanged(before, after *discoveryv1.EndpointSlice) {
	if m == nil || after == nil {
		return
	}
	text := after.Annotations[corev1.EndpointsLastChangeTriggerTime]
	at, err := time.Parse(time.RFC3339Nano, text)
	if err != nil || (before != nil && before.Annotations[corev1.EndpointsLastChangeTriggerTime] == text) {
		at = time.Now()
	}
	if at.Before(m.created) || (before == nil && after.CreationTimestamp.Add(time.Second).Before(m.created)) {
		return // it is older than the proxy
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.triggers) < maxTriggers {
		m.triggers = append(m.triggers, at)
	}
}

// beginSync returns the function to call when the dataplane has been updated, or has failed.
func (m *metrics) beginSync() func(error) {
	if m == nil {
		return func(error) {}
	}
	start := time.Now()
	m.mu.Lock()
	n := len(m.triggers)
	m.mu.Unlock()
	return func(err error) {
		m.syncs.Observe(time.Since(start).Seconds())
		if err != nil {
			return
		}
		m.lastSync.SetToCurrentTime()
		m.mu.Lock()
		defer m.mu.Unlock()
		for _, at := range m.triggers[:n] {
			m.programming.Observe(max(time.Since(at), 0).Seconds())
		}
		m.triggers = m.triggers[n:]
	}
}
