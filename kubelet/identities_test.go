package kubelet_test

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	certificatesv1 "k8s.io/api/certificates/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/certificate"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// addSigner signs each request of a pod for an hour, half a minute after its creation.
func addSigner(t *testing.T, cp *controllertest.ControlPlane, ca *pki.CA) {
	caKey, err := ca.KeyPEM()
	require.NoError(t, err)
	issuer, err := tls.X509KeyPair(ca.CertPEM(), caKey)
	require.NoError(t, err)
	requests := controller.InformerFor(cp.Manager, kind.PodCertificateRequest)
	_, err = controller.New(cp.Manager, "signer", controller.ReconcilerFunc(func(ctx context.Context, key controller.Key) (controller.Result, error) {
		r, ok := requests.Get(key.Namespace, key.Name)
		if !ok || r.Status.CertificateChain != "" {
			return controller.Result{}, nil
		}
		if age := time.Since(r.CreationTimestamp.Time); age < 30*time.Second {
			return controller.Result{RequeueAfter: 30*time.Second - age}, nil
		}
		asked, err := x509.ParseCertificateRequest(r.Spec.StubPKCS10Request)
		if err != nil {
			return controller.Result{}, err
		}
		now := time.Now().Truncate(time.Second) // not ca.Sign, which backdates by more than the API server accepts
		cert := &x509.Certificate{
			Subject: pkix.Name{CommonName: r.Spec.PodName}, NotBefore: now, NotAfter: now.Add(time.Hour),
			KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		}
		der, err := x509.CreateCertificate(rand.Reader, cert, issuer.Leaf, asked.PublicKey, issuer.PrivateKey)
		if err != nil {
			return controller.Result{}, err
		}
		chain := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
		_, err = client.For(cp.Client, kind.PodCertificateRequest).MutateStatus(ctx, key.Namespace, key.Name, func(r *certificatesv1.PodCertificateRequest) error {
			r.Status = certificatesv1.PodCertificateRequestStatus{
				CertificateChain: string(chain), NotBefore: new(metav1.NewTime(cert.NotBefore)), NotAfter: new(metav1.NewTime(cert.NotAfter)),
				BeginRefreshAt: new(metav1.NewTime(cert.NotAfter.Add(-20 * time.Minute))),
				Conditions:     []metav1.Condition{{Type: "Issued", Status: "True", Reason: "Signed", LastTransitionTime: metav1.Now()}},
			}
			return nil
		})
		return controller.Result{}, err
	}), controller.Config{}, controller.For(kind.PodCertificateRequest))
	require.NoError(t, err)
}

// TestPodsHaveCertificates covers a pod's own certificate, its renewal, and the certificates that the pod trusts.
func TestPodsHaveCertificates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, err := pki.NewCA("test", 0)
		require.NoError(t, err)
		n := newNode(t, runtimetest.New(runtimetest.Config{}))
		addSigner(t, n.cp, ca)
		require.NoError(t, certificate.NewPodRequests(n.cp.Manager))
		n.cp.Start()
		bundle := func(name string) {
			controllertest.Create(n.cp, kind.ClusterTrustBundle, &certificatesv1.ClusterTrustBundle{
				ObjectMeta: metav1.ObjectMeta{Name: "example.com:signer:" + name, Labels: map[string]string{"live": "yes"}},
				Spec:       certificatesv1.ClusterTrustBundleSpec{SignerName: "example.com/signer", TrustBundle: string(ca.CertPEM())},
			})
		}
		controllertest.Create(n.cp, kind.ServiceAccount, &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: "web"}})
		p := n.run(podOf("web", `serviceAccountName: web
automountServiceAccountToken: false
volumes:
- name: id
  projected:
    sources:
    - podCertificate: {signerName: example.com/signer, keyType: ED25519, credentialBundlePath: id.pem, keyPath: key.pem, certificateChainPath: chain.pem}
    - clusterTrustBundle: {signerName: example.com/signer, labelSelector: {matchLabels: {live: "yes"}}, path: trust.pem}
`+serving))
		time.Sleep(5 * time.Minute)
		require.False(t, ready(controllertest.Get(n.cp, kind.Pod, "default", "web")), "there is nobody to trust yet")
		bundle("a")
		bundle("b")
		n.wait("web", ready)
		read := func(name string) string {
			text, err := os.ReadFile(filepath.Join(n.root, "pods", string(p.UID), "volumes", "id", name))
			require.NoError(t, err)
			return string(text)
		}
		require.Equal(t, 1, strings.Count(read("trust.pem"), "BEGIN CERTIFICATE"), "two bundles have the same")
		require.Equal(t, read("id.pem"), read("key.pem")+read("chain.pem"))
		before := read("id.pem")
		for range 10 {
			time.Sleep(20 * time.Minute)
			cert, err := tls.X509KeyPair([]byte(read("id.pem")), []byte(read("id.pem")))
			require.NoError(t, err)
			require.Equal(t, "web", cert.Leaf.Subject.CommonName)
			require.True(t, time.Now().Before(cert.Leaf.NotAfter))
		}
		require.NotEqual(t, before, read("id.pem"))
		require.Len(t, controllertest.List(n.cp, kind.PodCertificateRequest, "default"), 1, "old ones are deleted")
	})
}
