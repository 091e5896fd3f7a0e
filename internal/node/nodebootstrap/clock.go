package nodebootstrap

import (
	"crypto/tls"
	"crypto/x509"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/certs/trust"
)

const (
	dateResolution = 2 * time.Second // a Date header has whole seconds, and takes time to arrive
	notableSkew    = 5 * time.Minute
)

// clusterClock estimates the control plane's time, which decides when this machine's certificates expire.
type clusterClock struct {
	local  func() time.Time
	log    *zap.Logger
	last   atomic.Pointer[clockReading] // nil until a verified control plane has responded
	skewed atomic.Bool
}

// clockReading is the date of a response, and the monotonic time of its arrival.
type clockReading struct{ date, received time.Time }

func (c *clusterClock) observe(date time.Time) {
	c.last.Store(&clockReading{date: date, received: time.Now()})
	local := c.local()
	skewed := local.Sub(date).Abs() > notableSkew
	if before := c.skewed.Swap(skewed); skewed && !before {
		c.log.Warn("this machine's clock differs from the control plane's, so certificates go by the control plane's",
			zap.Time("machine", local), zap.Time("controlPlane", date))
	}
}

// now returns the local time unless the control plane's is known to differ.
func (c *clusterClock) now() time.Time {
	local := c.local()
	if r := c.last.Load(); r != nil {
		if estimate := r.date.Add(time.Since(r.received)); local.Sub(estimate).Abs() > dateResolution {
			return estimate
		}
	}
	return local
}

// verifyServer verifies a control plane's serving certificate. Until a control plane has responded, all that this machine knows for certain
// about the time is that its own certificate was issued.
func (id *Identity) verifyServer(conn tls.ConnectionState) error {
	var reached time.Time
	if id.clock.last.Load() != nil {
		reached = id.clock.now()
	} else if own, err := id.own.Certificate(); err == nil {
		reached = own.Leaf.NotBefore
	}
	at := verificationTime(conn.PeerCertificates, id.clock.local(), reached)
	return id.verify(conn.PeerCertificates, x509.VerifyOptions{DNSName: trust.ServerName, CurrentTime: at})
}

// verifyCaller verifies the certificate of a client of this machine's server, if it has sent one.
func (id *Identity) verifyCaller(conn tls.ConnectionState) error {
	sent := conn.PeerCertificates
	if len(sent) == 0 {
		return nil
	}
	at := id.clock.now()
	if sent[0].Subject.CommonName == trust.APIServerUser {
		at = verificationTime(sent, id.clock.local(), at)
	}
	return id.verify(sent, x509.VerifyOptions{KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, CurrentTime: at})
}

func (id *Identity) verify(sent []*x509.Certificate, opts x509.VerifyOptions) error {
	opts.Roots, opts.Intermediates = id.trust.Load().undated, trust.PoolOf(sent[1:])
	if _, err := sent[0].Verify(opts); err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: sent, Err: err}
	}
	return nil
}

// verificationTime returns the time at which to verify a control plane's chain. It has expired only if both the local clock and the time
// that the cluster is known to have reached show that. It is never rejected as not yet valid, since the CA has signed it already.
func verificationTime(sent []*x509.Certificate, local, reached time.Time) time.Time {
	at := local
	if reached.Before(at) {
		at = reached
	}
	for _, cert := range sent {
		if cert.NotBefore.After(at) && cert.NotBefore.Before(sent[0].NotAfter) {
			at = cert.NotBefore
		}
	}
	return at
}

// undatedPool returns a pool of CAs that are valid at any time. A machine pins a CA's key, and the control plane extends the certificate
// for that key, even while the machine is offline.
func undatedPool(anchors []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, anchor := range anchors {
		ca := *anchor
		ca.NotBefore, ca.NotAfter = time.Time{}, time.Date(9999, time.December, 31, 0, 0, 0, 0, time.UTC)
		pool.AddCert(&ca)
	}
	return pool
}
