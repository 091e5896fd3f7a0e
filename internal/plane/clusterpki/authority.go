package clusterpki

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/internal/certs/trust"
)

// authority is a CA with its chain. It is immutable.
type authority struct {
	*pki.CA
	cert  *x509.Certificate
	hash  string // of the key
	key   crypto.PrivateKey
	chain []*x509.Certificate // the issuers of an intermediate CA, nearest first

	selfSigned bool // checked once, since expiries are polled
}

// parseAuthority reads a CA from PEM. The certificates after the first are its chain, as far as each signs the one before.
func parseAuthority(certPEM, keyPEM []byte) (*authority, error) {
	ca, err := pki.ParseCA(certPEM, keyPEM)
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return nil, err
	}
	certs := trust.ParseCertificates(certPEM)
	n := 1
	for n < len(certs) && pki.KeyHash(certs[n]) != pki.KeyHash(certs[n-1]) && certs[n-1].CheckSignatureFrom(certs[n]) == nil {
		n++
	}
	selfSigned := certs[0].CheckSignatureFrom(certs[0]) == nil
	return &authority{CA: ca, cert: certs[0], hash: ca.KeyHash(), key: pair.PrivateKey, chain: certs[1:n], selfSigned: selfSigned}, nil
}

// fullPEM returns the CA's certificate and its chain.
func (a *authority) fullPEM() []byte { return append(a.CertPEM(), encode(a.chain...)...) }

// intermediates returns the certificates that a server sends after its own certificate, for clients that trust only the root.
func (a *authority) intermediates() []*x509.Certificate {
	return slices.DeleteFunc(append([]*x509.Certificate{a.cert}, a.chain...), selfSigned)
}

// crossSign returns a certificate for next that is signed by a. With it, a client that trusts only a verifies servers of
// next. The validity of a's own certificate limits it.
func (a *authority) crossSign(next *authority) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		RawSubject: next.cert.RawSubject, SubjectKeyId: next.cert.SubjectKeyId, AuthorityKeyId: a.cert.SubjectKeyId,
		NotBefore: time.Unix(0, 0), NotAfter: plausibleNow().AddDate(100, 0, 0),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}, a.cert, next.cert.PublicKey, a.key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

// verifiableBy reports why a client that trusts root would reject a control plane's certificates from a.
func (a *authority) verifiableBy(root *authority, hosts []string, intermediates ...*x509.Certificate) error {
	pair, err := a.Issue(pki.Request{CommonName: trust.APIServerUser, Hosts: hosts, Client: true})
	if err != nil {
		return err
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		opts := x509.VerifyOptions{Roots: root.Pool(), Intermediates: trust.PoolOf(intermediates), KeyUsages: []x509.ExtKeyUsage{usage}}
		if _, err := parseCertificate(pair.CertPEM).Verify(opts); err != nil {
			return err
		}
	}
	return nil
}

func sameCA(a, b *authority) bool {
	return a != nil && b != nil && bytes.Equal(a.fullPEM(), b.fullPEM())
}

func selfSigned(cert *x509.Certificate) bool { return namesIssuer(cert, cert) }

// namesIssuer reports whether cert claims to be issued by ca. It does not check the signature.
func namesIssuer(cert, ca *x509.Certificate) bool {
	return bytes.Equal(cert.RawIssuer, ca.RawSubject) && (len(cert.AuthorityKeyId) == 0 || bytes.Equal(cert.AuthorityKeyId, ca.SubjectKeyId))
}

// parseCertificate returns the first certificate in PEM data, or nil.
func parseCertificate(data []byte) *x509.Certificate {
	if certs := trust.ParseCertificates(data); len(certs) > 0 {
		return certs[0]
	}
	return nil
}

func encode(certs ...*x509.Certificate) (data []byte) {
	for _, cert := range certs {
		data = append(data, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw})...)
	}
	return data
}
