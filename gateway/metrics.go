package gateway

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

const (
	// maxAccounts limits the combinations of labels, each of which has about 30 series.
	maxAccounts = 500

	// accountLife is how long an account is kept after its last request. The gateway does not learn of deletions.
	accountLife = time.Hour

	maxLabelBytes = 128
)

// The upper bounds of the buckets, in seconds.
var durationBounds = [...]float64{0.005, 0.025, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30}

// class is the source and the status of a response. Units and routes can use any code, so only its first digit is kept.
type class struct {
	source string
	code   int
}

// classes lists all possible classes. Each has a series from the beginning, or increase() would miss the first failure.
var classes = [...]class{
	{fromUnit, 1}, {fromUnit, 2}, {fromUnit, 3}, {fromUnit, 4}, {fromUnit, 5},
	{fromRoute, 3}, {fromRoute, 4}, {fromRoute, 5},
	{fromGateway, http.StatusNotFound}, {fromGateway, http.StatusMethodNotAllowed}, {fromGateway, http.StatusTooManyRequests},
	{fromGateway, statusAbandoned}, {fromGateway, http.StatusBadGateway}, {fromGateway, http.StatusServiceUnavailable},
	{fromGateway, http.StatusInternalServerError}, // also for a code that this list lacks
}

func classIndex(o outcome) int {
	c := class{source: o.source, code: o.code}
	if c.source != fromGateway {
		c.code = min(c.code/100, 5)
	}
	if at := slices.Index(classes[:], c); at >= 0 {
		return at
	}
	return len(classes) - 1
}

func (o class) codeLabel() string {
	if o.source == fromGateway {
		return strconv.Itoa(o.code)
	}
	return strconv.Itoa(o.code) + "xx"
}

// metrics is the collector that the gateways to one kind share in a registry.
type metrics struct {
	requests, duration, inFlight, broken, wakeUps *prometheus.Desc
	wakeUpDuration                                prometheus.Histogram

	mu       sync.Mutex // also guards each account
	accounts map[accountKey]*account
	other    *account // has the zero key, for requests without a known target and those beyond maxAccounts
}

type accountKey struct{ namespace, set, tenant string }

// account has the counts of one combination of labels.
type account struct {
	seenAt                    time.Time // when its target was last known to exist
	inFlight, broken, wakeUps int64
	requests                  [len(classes)]uint64
	buckets                   [len(durationBounds) + 1]uint64
	seconds                   float64
}

// registerMetrics returns nil if r is nil.
func registerMetrics(r prometheus.Registerer, units *kind.Kind) (*metrics, error) {
	if r == nil {
		return nil, nil
	}
	resource := prometheus.Labels{"resource": units.String()}
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, append(labels, "namespace", "set", "tenant"), resource)
	}
	m := &metrics{
		requests: desc("keelson_gateway_requests_total", "Requests by who has responded. 499 means that the client left.", "source", "code"),
		duration: desc("keelson_gateway_request_duration_seconds", "Time until the response began, including the wait for a unit."),
		inFlight: desc("keelson_gateway_requests_in_flight", "Open requests, including streams and those that wait."),
		broken:   desc("keelson_gateway_broken_responses_total", "Responses that have broken off midway, except gRPC and WebSocket."),
		wakeUps:  desc("keelson_gateway_wakeups_total", "Sleeping units that have become ready for a request."),
		wakeUpDuration: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "keelson_gateway_wakeup_duration_seconds", Help: "Time until a sleeping unit accepted a connection.",
			ConstLabels: resource, Buckets: durationBounds[:],
		}),
		other: &account{},
	}
	m.accounts = map[accountKey]*account{{}: m.other}
	err := r.Register(m)
	if registered, ok := errors.AsType[prometheus.AlreadyRegisteredError](err); ok {
		if shared, ok := registered.ExistingCollector.(*metrics); ok {
			return shared, nil
		}
	}
	if err != nil {
		return nil, fmt.Errorf("gateway: Metrics: %w", err)
	}
	return m, nil
}

func accountKeyOf(t *Target) accountKey {
	namespace, set := t.Namespace, t.Set
	if t.Unit != nil {
		namespace, set = t.Unit.GetNamespace(), t.Unit.GetLabels()[agent.SetLabel]
	}
	return accountKey{truncate(namespace, maxLabelBytes), truncate(set, maxLabelBytes), truncate(t.tenant(), maxLabelBytes)}
}

// truncate returns valid UTF-8 of a limited size.
func truncate(text string, size int) string {
	return strings.ToValidUTF8(text[:min(len(text), size)], "?")
}

// accountLocked creates or renews an account only for a target that exists, since clients can invent names.
func (m *metrics) accountLocked(key accountKey, exists bool, now time.Time) *account {
	a := m.accounts[key]
	if a == nil && exists && len(m.accounts) <= maxAccounts {
		a = &account{}
		m.accounts[accountKey{strings.Clone(key.namespace), strings.Clone(key.set), strings.Clone(key.tenant)}] = a
	}
	if a == nil || (!exists && now.Sub(a.seenAt) > accountLife) {
		return m.other
	}
	if exists {
		a.seenAt = now
	}
	return a
}

func (m *metrics) countWakeUp(t *Target, began time.Time) {
	m.wakeUpDuration.Observe(time.Since(began).Seconds())
	key := accountKeyOf(t)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.accountLocked(key, true, time.Now()).wakeUps++
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{m.requests, m.duration, m.inFlight, m.broken, m.wakeUps, m.wakeUpDuration.Desc()} {
		out <- desc
	}
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(out chan<- prometheus.Metric) {
	out <- m.wakeUpDuration
	for key, a := range m.snapshot() {
		labels := []string{key.namespace, key.set, key.tenant}
		for i, o := range classes {
			if o.source != fromRoute || key == (accountKey{}) { // a route that rejects a request names no target
				all := append([]string{o.source, o.codeLabel()}, labels...)
				out <- prometheus.MustNewConstMetric(m.requests, prometheus.CounterValue, float64(a.requests[i]), all...)
			}
		}
		var count uint64
		buckets := map[float64]uint64{}
		for i, n := range a.buckets {
			if count += n; i < len(durationBounds) {
				buckets[durationBounds[i]] = count
			}
		}
		out <- prometheus.MustNewConstHistogram(m.duration, count, a.seconds, buckets, labels...)
		out <- prometheus.MustNewConstMetric(m.inFlight, prometheus.GaugeValue, float64(a.inFlight), labels...)
		out <- prometheus.MustNewConstMetric(m.broken, prometheus.CounterValue, float64(a.broken), labels...)
		out <- prometheus.MustNewConstMetric(m.wakeUps, prometheus.CounterValue, float64(a.wakeUps), labels...)
	}
}

// snapshot drops the accounts that have expired, and copies the others.
func (m *metrics) snapshot() map[accountKey]account {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.accounts, func(_ accountKey, a *account) bool {
		return a != m.other && a.inFlight == 0 && time.Since(a.seenAt) > accountLife
	})
	copies := make(map[accountKey]account, len(m.accounts))
	for key, a := range m.accounts {
		copies[key] = *a
	}
	return copies
}
