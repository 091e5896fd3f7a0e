package nodebootstrap

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/keelson-dev/keelson/internal/certs/certrotation"
)

// registerMetrics registers the kubelet's metrics of certificates and API requests, with upstream's names. It returns
// the function for https.Config.Observe, which is nil if r is nil.
func (id *Identity) registerMetrics(r prometheus.Registerer) func(method, host string, code int, took time.Duration) {
	if r == nil {
		return nil
	}
	to := promauto.With(r)
	certificate := func(c *certrotation.Certificate, ttl, renewErrors string) {
		to.NewGaugeFunc(prometheus.GaugeOpts{Name: ttl, Help: "Seconds until the certificate expires; 0 if there is none."}, func() float64 {
			cert, err := c.Certificate()
			if err != nil {
				return 0
			}
			return cert.Leaf.NotAfter.Sub(id.clock.now()).Seconds()
		})
		to.NewCounterFunc(prometheus.CounterOpts{Name: renewErrors, Help: "Number of failed renewals of the certificate."}, func() float64 {
			return float64(c.RenewErrors())
		})
	}
	certificate(id.own, "kubelet_certificate_manager_client_ttl_seconds", "kubelet_certificate_manager_client_expiration_renew_errors")
	certificate(id.serving, "kubelet_certificate_manager_server_ttl_seconds", "kubelet_server_expiration_renew_errors")
	total := to.NewCounterVec(prometheus.CounterOpts{Name: "rest_client_requests_total", Help: "Number of requests to the API server."}, []string{"code", "method", "host"})
	seconds := to.NewHistogramVec(prometheus.HistogramOpts{
		Name: "rest_client_request_duration_seconds", Help: "Time until the API server began to respond.",
		Buckets: []float64{0.005, 0.025, 0.1, 0.25, 0.5, 1, 2, 4, 8, 15, 30, 60},
	}, []string{"verb", "host"})
	return func(method, host string, code int, took time.Duration) {
		status := "<error>"
		if code != 0 {
			status = strconv.Itoa(code)
		}
		total.WithLabelValues(status, method, host).Inc()
		seconds.WithLabelValues(method, host).Observe(took.Seconds())
	}
}
