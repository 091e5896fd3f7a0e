package clusterpki

import (
	"crypto/rand"
	"crypto/x509"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/internal/certs/certrotation"
)

// The common names of the CAs that this package creates. A rotation's CA has a suffix, since clients select CAs by name.
const (
	clusterCAName    = "keelson"
	rotatedCAPrefix  = "keelson@"
	frontProxyCAName = "keelson-front-proxy"
)

// DefaultLifetime is the lifetime of certificates unless Config.Lifetime sets another.
const DefaultLifetime = 365 * 24 * time.Hour

// A CA created here lasts caLifetimes times as long as other certificates, and is extended when renewLifetimes are left.
const (
	caLifetimes    = 10
	renewLifetimes = 2
)

// plausibleNow is the current time, or a date before this code was written if the clock is behind that.
func plausibleNow() time.Time {
	earliest := time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)
	if now := time.Now(); now.After(earliest) {
		return now
	}
	return earliest
}

func newCA(name string, lifetime time.Duration) (*authority, error) {
	ca, err := pki.NewCA(name, lifetime)
	if err != nil {
		return nil, err
	}
	key, err := ca.KeyPEM()
	if err != nil {
		return nil, err
	}
	a, err := parseAuthority(ca.CertPEM(), key)
	if err != nil {
		return nil, err
	}
	return a.extend(lifetime)
}

// generated reports whether this package created the CA, and so may extend it.
func (a *authority) generated() bool {
	name := a.cert.Subject.CommonName
	return (name == clusterCAName || name == frontProxyCAName || strings.HasPrefix(name, rotatedCAPrefix)) && a.selfSigned
}

// revalidate returns a, or a with a new certificate if this package created it and it is near its expiry or not valid yet.
// Earlier releases created such CAs under a wrong clock.
func (a *authority) revalidate(lifetime time.Duration) (*authority, error) {
	if (!time.Now().Before(a.cert.NotBefore) && plausibleNow().Add(renewLifetimes*lifetime).Before(a.cert.NotAfter)) || !a.generated() {
		return a, nil
	}
	return a.extend(lifetime)
}

// covers reports whether a has the key of b and at least its validity.
func (a *authority) covers(b *authority) bool {
	return a.hash == b.hash && !a.cert.NotBefore.After(b.cert.NotBefore) && !a.cert.NotAfter.Before(b.cert.NotAfter)
}

// extend signs a CA's certificate again with a longer validity. The key and subject do not change, so neither does the CA hash, and each of
// the two certificates verifies the certificates issued under the other.
func (a *authority) extend(lifetime time.Duration) (*authority, error) {
	cert := *a.cert
	cert.SerialNumber = nil // CreateCertificate chooses a new one
	cert.NotBefore = time.Unix(0, 0)
	if until := plausibleNow().Add(caLifetimes * lifetime); until.After(cert.NotAfter) {
		cert.NotAfter = until
	}
	der, err := x509.CreateCertificate(rand.Reader, &cert, &cert, cert.PublicKey, a.key)
	if err != nil {
		return nil, err
	}
	key, err := a.KeyPEM()
	if err != nil {
		return nil, err
	}
	return parseAuthority(encode(&x509.Certificate{Raw: der}), key)
}

// due reports whether a certificate is not valid yet or has less than a third of its lifetime left.
func due(cert *x509.Certificate) bool {
	return time.Now().Before(cert.NotBefore) || time.Until(cert.NotAfter) < certrotation.Lifetime(cert)/3
}
