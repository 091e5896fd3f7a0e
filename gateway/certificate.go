package gateway

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/gatewayapi"
)

// reloadInterval is the time between two reads of a certificate's files.
const reloadInterval = time.Second

// certificateFiles serves the last valid certificate that was read from a pair of files.
type certificateFiles struct {
	certFile, keyFile string
	domain            domain
	log               *zap.Logger

	current   atomic.Pointer[tls.Certificate]
	loaded    pemPair               // the source of current; owned by run
	rejection atomic.Pointer[error] // why the files differ from current; nil if they do not
}

// pemPair is the result of reading the files. Comparing contents also detects a changed link, or a copy with an unchanged mtime.
type pemPair struct{ cert, key, readError string }

func loadCertificate(certFile, keyFile string, d domain, log *zap.Logger) (*certificateFiles, error) {
	f := &certificateFiles{certFile: certFile, keyFile: keyFile, domain: d, log: log.With(zap.String("file", certFile))}
	if err := f.load(f.read()); err != nil {
		return nil, fmt.Errorf("gateway: the certificate %s with the key %s: %w", certFile, keyFile, err)
	}
	return f, nil
}

func (f *certificateFiles) get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	return f.current.Load(), nil
}

// register adds the expiry metric, unless another server already reports the same file.
func (f *certificateFiles) register(r prometheus.Registerer) (unregister func(), _ error) {
	expiry := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name:        "keelson_gateway_certificate_expiration_timestamp_seconds",
		Help:        "Time at which the HTTPS certificate in use expires.",
		ConstLabels: prometheus.Labels{"file": strings.ToValidUTF8(f.certFile, "?")},
	}, func() float64 { return float64(f.current.Load().Leaf.NotAfter.Unix()) })
	switch err := r.Register(expiry); {
	case errors.As(err, new(prometheus.AlreadyRegisteredError)):
		return func() {}, nil
	case err != nil:
		return nil, fmt.Errorf("gateway: Metrics: %w", err)
	}
	return func() { r.Unregister(expiry) }, nil
}

// run loads the files when they have changed, and then stayed the same for an interval. That skips the moment between the replacement of
// one file and the other, and a chain that is still being written.
func (f *certificateFiles) run(ctx context.Context) {
	var previous, rejected pemPair
	var expired *tls.Certificate
	for rungroup.Sleep(ctx, reloadInterval) {
		pair := f.read()
		if pair == f.loaded {
			rejected = pemPair{}
			f.rejection.Store(nil)
		} else if pair == previous {
			if err := f.load(pair); err == nil {
				f.log.Info("loaded a new TLS certificate", zap.Time("expires", f.current.Load().Leaf.NotAfter))
			} else if pair != rejected {
				rejected = pair
				f.rejection.Store(&err)
				f.log.Error("cannot load the new TLS certificate, so the previous one stays in use", zap.Error(err))
			}
		}
		previous = pair
		if current := f.current.Load(); current != expired && time.Now().After(current.Leaf.NotAfter) {
			expired = current
			f.log.Error("the TLS certificate has expired: replace its files", zap.Time("expired", current.Leaf.NotAfter))
		}
	}
}

// troubles returns what is wrong with the certificate in use, and with its replacement.
func (f *certificateFiles) troubles(now time.Time) []gatewayapi.CertificateTrouble {
	pair := f.current.Load()
	leaf := pair.Leaf
	all := slices.Concat(expiryTroubles(f.certFile, leaf, now), issuerTroubles(f.certFile, pair, now))
	if err := f.rejection.Load(); err != nil {
		all = append(all, failingCertificate(f.certFile, "cannot be replaced, so the previous one stays in use: "+(*err).Error()))
	} else if !f.domain.isCoveredBy(leaf) { // only a warning, since a proxy in front may not verify it
		detail := fmt.Sprintf("covers neither %s nor a subdomain, but %q", f.domain.name, leaf.DNSNames)
		all = append(all, failingCertificate(f.certFile, detail))
	}
	return all
}

func (f *certificateFiles) read() pemPair {
	cert, certErr := os.ReadFile(f.certFile)
	key, keyErr := os.ReadFile(f.keyFile)
	if err := errors.Join(certErr, keyErr); err != nil {
		return pemPair{readError: err.Error()}
	}
	if len(cert) == 0 {
		return pemPair{readError: "the certificate's file is empty"}
	}
	return pemPair{cert: string(cert), key: string(key)}
}

func (f *certificateFiles) load(pair pemPair) error {
	if pair.readError != "" {
		return errors.New(pair.readError)
	}
	cert, err := parseKeyPair([]byte(pair.cert), []byte(pair.key))
	if err != nil {
		return err
	}
	if current := f.current.Load(); current != nil && isValidNow(current.Leaf) && !isValidNow(cert.Leaf) {
		return fmt.Errorf("it is valid only from %s to %s", cert.Leaf.NotBefore, cert.Leaf.NotAfter)
	}
	if !f.domain.isCoveredBy(cert.Leaf) {
		f.log.Warn("the TLS certificate covers neither the domain nor a subdomain, so clients will reject it",
			zap.String("domain", f.domain.name), zap.Strings("names", cert.Leaf.DNSNames))
	}
	f.current.Store(cert)
	f.loaded = pair
	return nil
}

func isValidNow(cert *x509.Certificate) bool {
	now := time.Now()
	return !now.Before(cert.NotBefore) && !now.After(cert.NotAfter)
}
