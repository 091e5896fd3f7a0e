package clusterpki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/certs/certrotation"
)

// maxNotice is how long before its expiry a certificate that the user must replace is first logged.
const maxNotice = 90 * 24 * time.Hour

// expiry is when a certificate or one of its issuers expires.
type expiry struct {
	name   string
	at     time.Time
	notice time.Duration // how long before that to warn; 0 for a certificate that is issued on demand
}

func expiryOf(name string, certs ...*x509.Certificate) expiry {
	first := slices.MinFunc(certs, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
	return expiry{name, first.NotAfter, min(certrotation.Lifetime(first)/5, maxNotice)}
}

func (c *Credentials) expiries() (all []expiry) {
	s := c.state.Load()
	for i, a := range []*authority{s.ca, s.other, s.front} {
		if a == nil {
			continue
		}
		e := expiryOf([]string{"ca", "other-ca", "front-proxy-ca"}[i], append([]*x509.Certificate{a.cert}, a.chain...)...)
		if a.generated() { // its renewal is overdue by then
			e.notice = c.cfg.Lifetime
		}
		all = append(all, e)
	}
	for name, l := range map[string]*Leaf{"serving": c.server, "kubelet-client": c.kubeletClient, "front-proxy-client": c.FrontProxy} {
		if cert, err := l.Certificate(); err == nil {
			all = append(all, expiry{name: name, at: cert.Leaf.NotAfter})
		}
	}
	if pair := c.admin.Load(); pair != nil {
		all = append(all, expiry{name: "admin", at: parseCertificate(pair.CertPEM).NotAfter})
	}
	if certs := presented(c.cfg.MemberTLS); len(certs) > 0 {
		all = append(all, expiryOf("member", certs...))
	}
	return all
}

// Expiries calls visit for each certificate of the control plane. due means that it is within its notice period.
func (c *Credentials) Expiries(visit func(name string, at time.Time, due bool)) {
	for _, e := range c.expiries() {
		visit(e.name, e.at, e.notice > 0 && time.Until(e.at) <= e.notice)
	}
}

// NextDue returns when the notice period of a certificate next begins, or latest if that is earlier.
func (c *Credentials) NextDue(latest time.Time) time.Time {
	for _, e := range c.expiries() {
		if due := e.at.Add(-e.notice); e.notice > 0 && due.Before(latest) {
			latest = due
		}
	}
	return latest
}

// presented returns the certificates that a TLS client would send.
func presented(cfg *tls.Config) (certs []*x509.Certificate) {
	var chain [][]byte
	switch {
	case cfg == nil:
	case cfg.GetClientCertificate != nil:
		if cert, err := cfg.GetClientCertificate(&tls.CertificateRequestInfo{Version: tls.VersionTLS13}); err == nil && cert != nil {
			chain = cert.Certificate
		}
	case len(cfg.Certificates) > 0:
		chain = cfg.Certificates[0].Certificate
	}
	for _, der := range chain {
		if cert, err := x509.ParseCertificate(der); err == nil {
			certs = append(certs, cert)
		}
	}
	return certs
}

// checkExpiry logs the certificates that are within their notice period daily, and returns an error for those in its last third.
func (c *Credentials) checkExpiry(warned map[string]time.Time) error {
	var errs []error
	for _, e := range c.expiries() {
		left := time.Until(e.at)
		if e.notice == 0 || left > e.notice {
			continue
		}
		if time.Since(warned[e.name]) >= 24*time.Hour {
			warned[e.name] = time.Now()
			c.cfg.Logger.Warn("a certificate expires soon: replace it, or rotate the CA", zap.String("certificate", e.name), zap.Time("notAfter", e.at))
		}
		if left < e.notice/3 {
			errs = append(errs, fmt.Errorf("the certificate %q is valid only until %s: replace it, or rotate the CA", e.name, e.at.UTC().Format(time.RFC3339)))
		}
	}
	return errors.Join(errs...)
}

type expiryCollector struct {
	credentials *Credentials
	desc        *prometheus.Desc
}

func newExpiryCollector(c *Credentials) expiryCollector {
	return expiryCollector{c, prometheus.NewDesc("keelson_certificate_expiration_timestamp_seconds",
		"Time at which a certificate of the control plane, or one of its issuers, expires.", []string{"certificate"}, nil)}
}

// Describe implements prometheus.Collector.
func (e expiryCollector) Describe(out chan<- *prometheus.Desc) { out <- e.desc }

// Collect implements prometheus.Collector.
func (e expiryCollector) Collect(out chan<- prometheus.Metric) {
	for _, x := range e.credentials.expiries() {
		out <- prometheus.MustNewConstMetric(e.desc, prometheus.GaugeValue, float64(x.at.Unix()), x.name)
	}
}
