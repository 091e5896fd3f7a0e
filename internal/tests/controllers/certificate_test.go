package controllers_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	authorizationv1 "k8s.io/api/authorization/v1"
	certificatesv1 "k8s.io/api/certificates/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/certificate"
	"github.com/keelson-dev/keelson/controller/controllertest"
)

// authority signs with a certificate of its own.
type authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func (a authority) Sign(req *x509.CertificateRequest, usage x509.KeyUsage, extended []x509.ExtKeyUsage, validity time.Duration) ([]byte, error) {
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject: req.Subject, KeyUsage: usage, ExtKeyUsage: extended, NotAfter: time.Now().Add(validity),
	}, a.cert, req.PublicKey, a.key)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), err
}

const (
	client0 = certificatesv1.KubeAPIServerClientSignerName
	node0   = certificatesv1.KubeAPIServerClientKubeletSignerName
	serving = certificatesv1.KubeletServingSignerName
)

func TestRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		require.NoError(t, err)
		cp := controllertest.New(t, controllertest.DisableAdmission("CertificateRequester"))
		require.NoError(t, certificate.New(cp.Manager, certificate.Config{
			Reserved:  []string{"front"},
			Authority: authority{&x509.Certificate{Subject: pkix.Name{CommonName: "ca"}}, key},
			Allowed: func(_ context.Context, may authorizationv1.SubjectAccessReviewSpec) (bool, error) {
				return may.ResourceAttributes.Subresource == "nodeclient" && may.User == "joining", nil
			},
		}))
		cp.Start()
		use := func(u ...certificatesv1.KeyUsage) []certificatesv1.KeyUsage {
			return append(u, certificatesv1.UsageDigitalSignature)
		}
		for _, tt := range []struct {
			name, signer, cn, org, dns, user string
			usages                           []certificatesv1.KeyUsage
			approve                          bool
			want                             string // of the conditions, and of the certificate
		}{
			{"jane", client0, "jane", "dev", "", "", use("client auth"), true, "Approved, issued"},
			{"waits", client0, "jane", "dev", "", "joining", use("client auth"), false, ""},
			{"master", client0, "jane", "system:masters", "", "", use("client auth"), true, "Approved Failed"},
			{"front", client0, "front", "dev", "", "", use("client auth"), true, "Approved Failed"},
			{"server", client0, "jane", "dev", "", "", use("server auth"), true, "Approved Failed"},
			{"node", node0, "system:node:n1", "system:nodes", "", "joining", use("client auth"), false, "Approved, issued"},
			{"stranger", node0, "system:node:n1", "system:nodes", "", "somebody", use("client auth"), false, ""},
			{"no-node", node0, "jane", "system:nodes", "", "joining", use("client auth"), false, ""},
			{"serves", serving, "system:node:n1", "system:nodes", "n1", "", use("server auth"), true, "Approved, issued"},
			{"nameless", serving, "system:node:n1", "system:nodes", "", "", use("server auth"), true, "Approved Failed"},
			{"theirs", "example.com/signer", "x", "y", "", "", use("any"), true, "Approved"},
		} {
			template := &x509.CertificateRequest{Subject: pkix.Name{CommonName: tt.cn, Organization: []string{tt.org}}}
			if tt.dns != "" {
				template.DNSNames = []string{tt.dns}
			}
			der, err := x509.CreateCertificateRequest(rand.Reader, template, key)
			require.NoError(t, err)
			req, err := client.For(cp.Client, kind.CertificateSigningRequest).Create(t.Context(), &certificatesv1.CertificateSigningRequest{
				ObjectMeta: metav1.ObjectMeta{Name: tt.name},
				Spec: certificatesv1.CertificateSigningRequestSpec{
					SignerName: tt.signer, Usages: tt.usages, Username: tt.user, ExpirationSeconds: new(int32(600)),
					Request: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}),
				},
			})
			require.NoError(t, err, tt.name)
			cp.Idle()
			if tt.approve {
				req = req.DeepCopy()
				req.ResourceVersion = ""
				req.Status.Conditions = []certificatesv1.CertificateSigningRequestCondition{{Type: certificatesv1.CertificateApproved, Status: "True", Reason: "ByHand"}}
				_, err := cp.Client.Do(t.Context(), &client.Request{Verb: client.Update, Kind: kind.CertificateSigningRequest.Kind(), Subresource: "approval", Name: tt.name, Object: req})
				require.NoError(t, err, tt.name)
				cp.Idle()
			}
			got := ""
			now := controllertest.Get(cp, kind.CertificateSigningRequest, "", tt.name)
			for i, c := range now.Status.Conditions {
				if i > 0 {
					got += " "
				}
				got += string(c.Type)
			}
			if len(now.Status.Certificate) > 0 {
				got += ", issued"
				block, _ := pem.Decode(now.Status.Certificate)
				cert, err := x509.ParseCertificate(block.Bytes)
				require.NoError(t, err)
				require.Equal(t, tt.cn, cert.Subject.CommonName)
				require.LessOrEqual(t, time.Until(cert.NotAfter), 10*time.Minute)
			}
			require.Equal(t, tt.want, got, tt.name)
		}
		for _, tt := range []struct {
			after time.Duration
			left  int
		}{{9 * time.Minute, 11}, {2 * time.Minute, 8}, {time.Hour, 4}, {24 * time.Hour, 0}} { // certificates end, then the failed, then what waits
			time.Sleep(tt.after)
			cp.Idle()
			require.Len(t, controllertest.List(cp, kind.CertificateSigningRequest, ""), tt.left, "after %v", tt.after)
		}
	})
}
