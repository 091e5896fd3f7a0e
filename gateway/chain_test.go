package gateway

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
)

type issued struct {
	*x509.Certificate
	key *ecdsa.PrivateKey
}

func issueFor(t *testing.T, issuer *issued, key *ecdsa.PrivateKey, daysLeft int, names ...string) *issued {
	if key == nil {
		key, _ = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	}
	end := time.Now().AddDate(0, 0, daysLeft)
	c := &issued{key: key, Certificate: &x509.Certificate{
		Subject: pkix.Name{CommonName: names[0]}, DNSNames: names, NotBefore: end.AddDate(-1, 0, 0), NotAfter: end,
		IsCA: true, BasicConstraintsValid: true,
	}}
	if issuer == nil {
		issuer = c
	}
	der, err := x509.CreateCertificate(rand.Reader, c.Certificate, issuer.Certificate, key.Public(), issuer.key)
	require.NoError(t, err)
	c.Certificate, err = x509.ParseCertificate(der)
	require.NoError(t, err)
	return c
}

func loadChain(t *testing.T, key *ecdsa.PrivateKey, chain ...[]byte) *certificateFiles {
	der, _ := x509.MarshalPKCS8PrivateKey(key)
	file := filepath.Join(t.TempDir(), "tls.pem")
	require.NoError(t, os.WriteFile(file, []byte(asPEM("CERTIFICATE", chain...)+asPEM("PRIVATE KEY", der)), 0o600))
	f, err := loadCertificate(file, file, domain{}, zap.NewNop())
	require.NoError(t, err)
	return f
}

func TestAnExpiredIssuerIsATrouble(t *testing.T) {
	root := issueFor(t, nil, nil, 300, "root")
	middle := issueFor(t, root, nil, -1, "middle")
	leaf := issueFor(t, middle, nil, 300, "example.com")
	roots, middles := x509.NewCertPool(), x509.NewCertPool()
	roots.AddCert(root.Certificate)
	middles.AddCert(middle.Certificate)
	_, err := leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: middles})
	require.ErrorContains(t, err, "expired")

	troubles := loadChain(t, leaf.key, leaf.Raw, middle.Raw).troubles(time.Now())
	require.Len(t, troubles, 1)
	require.Contains(t, troubles[0].Detail, `has the issuer "CN=middle", whose certificate expired at `)

	renewed := issueFor(t, root, middle.key, 300, "middle")
	require.Empty(t, loadChain(t, leaf.key, leaf.Raw, middle.Raw, renewed.Raw).troubles(time.Now()))
}

func TestARenewalIsChosenFromAFileWithBoth(t *testing.T) {
	root := issueFor(t, nil, nil, 300, "root")
	old := issueFor(t, root, nil, -1, "example.com")
	renewed := issueFor(t, root, old.key, 300, "example.com")
	require.Empty(t, loadChain(t, old.key, renewed.Raw, old.Raw, root.Raw).troubles(time.Now()))
	require.Empty(t, loadChain(t, old.key, old.Raw, renewed.Raw, root.Raw).troubles(time.Now()))
}
