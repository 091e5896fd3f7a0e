package certificate

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	certificatesv1 "k8s.io/api/certificates/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
)

// notes is a CA, and a client that records writes, because a server rejects new requests for this signer.
type notes struct {
	usage    x509.KeyUsage
	extended []x509.ExtKeyUsage
	written  *csr
}

func (n *notes) Sign(_ *x509.CertificateRequest, usage x509.KeyUsage, extended []x509.ExtKeyUsage, _ time.Duration) ([]byte, error) {
	n.usage, n.extended = usage, extended
	return []byte("signed"), nil
}

func (n *notes) Do(_ context.Context, req *client.Request) (*client.Response, error) {
	n.written = req.Object.(*csr)
	return &client.Response{Object: req.Object}, nil
}

func (n *notes) Watch(context.Context, *client.Request) (client.Watcher, error) {
	return nil, errors.New("no watches")
}

func TestLegacyUnknown(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	for name, signed := range map[string]bool{"anything": true, "front": false} {
		der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: name}, DNSNames: []string{"a"}}, key)
		require.NoError(t, err)
		n := &notes{}
		r := &reconciler{cfg: Config{Authority: n, Reserved: []string{"front"}, Validity: time.Hour}, client: n}
		require.NoError(t, r.sign(t.Context(), &csr{Spec: certificatesv1.CertificateSigningRequestSpec{
			SignerName: "kubernetes.io/legacy-unknown", Request: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}),
			Usages: []certificatesv1.KeyUsage{"signing", "data encipherment", "code signing", "email protection", "s/mime"},
		}}))
		if !signed {
			require.Equal(t, certificatesv1.CertificateFailed, n.written.Status.Conditions[0].Type, "it is the control plane's own name")
			continue
		}
		require.Equal(t, "signed", string(n.written.Status.Certificate))
		require.Equal(t, x509.KeyUsageDigitalSignature|x509.KeyUsageDataEncipherment, n.usage)
		require.Equal(t, []x509.ExtKeyUsage{x509.ExtKeyUsageCodeSigning, x509.ExtKeyUsageEmailProtection}, n.extended)
	}
}
