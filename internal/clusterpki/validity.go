package clusterpki

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"time"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
)

// The common names of the CAs that this package creates.
const (
	clusterCAName    = "keelson"
	frontProxyCAName = "keelson-front-proxy"
)

// plausibleNow is the current time, or a date before this code was written if the clock is behind that.
func plausibleNow() time.Time {
	earliest := time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)
	if now := time.Now(); now.After(earliest) {
		return now
	}
	return earliest
}

func newCA(name string) (*pki.CA, error) {
	ca, err := pki.NewCA(name, 0)
	if err != nil {
		return nil, err
	}
	return extend(ca)
}

// revalidate returns ca, or ca with a new certificate if this package created it and it is not valid yet or has less than
// two years left. Such a CA is old, or was created by an earlier release under a wrong clock.
func revalidate(ca *pki.CA) (*pki.CA, error) {
	cert := certificateOf(ca)
	ours := cert.Subject.CommonName == clusterCAName || cert.Subject.CommonName == frontProxyCAName
	lasts := !time.Now().Before(cert.NotBefore) && plausibleNow().AddDate(2, 0, 0).Before(cert.NotAfter)
	if lasts || !ours || cert.CheckSignatureFrom(cert) != nil {
		return ca, nil
	}
	return extend(ca)
}

// Covers reports whether the PEM certificate published can stand in for own: it has the same key and at least the same
// validity. Members may hold different certificates of one CA, and must not overwrite each other's forever.
func Covers(published, own []byte) bool {
	p, o := parseCertificate(published), parseCertificate(own)
	return p != nil && o != nil && pki.KeyHash(p) == pki.KeyHash(o) && !p.NotBefore.After(o.NotBefore) && !p.NotAfter.Before(o.NotAfter)
}

// extend signs a CA's certificate again with a longer validity. The key and subject do not change, so neither does the
// CA hash, and each of the two certificates verifies what was issued under the other.
func extend(ca *pki.CA) (*pki.CA, error) {
	keyPEM, err := ca.KeyPEM()
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(ca.CertPEM(), keyPEM)
	if err != nil {
		return nil, err
	}
	cert := certificateOf(ca)
	cert.SerialNumber = nil // CreateCertificate chooses a new one
	cert.NotBefore = time.Unix(0, 0)
	if until := plausibleNow().AddDate(10, 0, 0); until.After(cert.NotAfter) {
		cert.NotAfter = until
	}
	der, err := x509.CreateCertificate(rand.Reader, cert, cert, cert.PublicKey, pair.PrivateKey)
	if err != nil {
		return nil, err
	}
	return pki.ParseCA(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), keyPEM)
}

func certificateOf(ca *pki.CA) *x509.Certificate { return parseCertificate(ca.CertPEM()) }

// parseCertificate returns the first certificate in PEM data, or nil.
func parseCertificate(data []byte) *x509.Certificate {
	block, _ := pem.Decode(data)
	if block == nil {
		return nil
	}
	cert, _ := x509.ParseCertificate(block.Bytes) // nil if it is corrupt
	return cert
}
