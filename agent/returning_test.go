package agent_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	certificatesv1 "k8s.io/api/certificates/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func holdReturning(_ context.Context, e agent.Enrollment) (agent.Decision, error) {
	if e.Returning {
		return agent.Decision{Verdict: agent.Hold}, nil
	}
	return admitted, nil
}

func TestReturningWithItsToken(t *testing.T) {
	inDepot(t, nil, func(t *testing.T, d *depot) {
		revoked := d.token(agent.TokenLimits{})
		a, b, c := d.enroll("a", d.token(agent.TokenLimits{Uses: 1})), d.enroll("b", revoked), d.enroll("c", "")
		d.revokeToken(revoked)
		d.label("a", trustLabel, "prod")
		a.Cut()
		b.Crash()
		c.Crash()
		d.Advance(2 * timeout)
		d.enroll("c", d.token(agent.TokenLimits{Name: "c"})).Crash()
		d.Advance(11 * time.Minute)
		a.Heal()
		b.Restart()
		c.Restart()
		require.ErrorIs(t, c.Wait(), agent.ErrRemoved)
		require.Equal(t, "prod", d.readyLabels("a")[trustLabel])
		d.Advance(time.Minute)
		d.requireTakeovers(1)
		for name, why := range map[string]string{"b": "without Enroll, it needs a token", "c": "it was replaced"} {
			m, err := client.For(d.Client(), machines).Get(t.Context(), "", name)
			require.NoError(t, err)
			require.False(t, agent.Ready(m), why)
		}
	})
}

func TestReturningByDecision(t *testing.T) {
	testenv.Long(t)
	inDepot(t, holdReturning, func(t *testing.T, d *depot) {
		token := d.token(agent.TokenLimits{})
		a, b := d.enroll("a", token), d.enroll("b", token)
		d.revokeToken(token)
		d.label("a", trustLabel, "prod")
		b.Crash()
		d.StopControlPlane()
		d.Advance(11 * time.Minute)
		d.RestartControlPlane()
		d.Advance(2 * time.Minute)
		b.Restart()
		d.Advance(time.Minute)
		held := d.held()
		require.Len(t, held, 2)
		require.True(t, held[0].Returning && !held[0].Replaces && held[0].TokenID == "", "%+v", held[0])

		zone := agent.ReservedLabelPrefix + "zone"
		require.NoError(t, d.decide(held[0], agent.Decision{Verdict: agent.Admit, Labels: map[string]string{zone: "east"}}))
		require.EqualValues(t, map[string]string{trustLabel: "prod", zone: "east"}, agentapi.Reserved(d.readyLabels("a")))
		require.True(t, a.Running())
		d.requireTakeovers(0)

		require.NoError(t, d.ControlPlane().Revoke(t.Context(), "system:agent:machines.example.com:b"))
		require.ErrorContains(t, d.decide(held[1], admitted), "revoked")
		require.ErrorIs(t, b.Wait(), agent.ErrRevoked)
	})
}

func TestReturningTakesTheAgentsOwnCertificate(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		ctx, h := t.Context(), f.host("a")
		connect := func(pair tls.Certificate) client.Client {
			present := func() (*tls.Certificate, error) { return &pair, nil }
			c, err := https.New(https.Config{Server: "https://" + apiAddress, Insecure: true, Certificate: present, Dial: f.dialer("copy")})
			require.NoError(t, err)
			t.Cleanup(func() { _ = c.Close() })
			return c
		}
		load := func(file string) tls.Certificate {
			path := filepath.Join(h.cfg.DataDir, "pki", file)
			pair, err := tls.LoadX509KeyPair(path, path)
			require.NoError(t, err)
			return pair
		}
		first := load("client.pem")
		expired, serving := connect(first), connect(load("server.pem"))
		issuer := &x509.Certificate{RawSubject: first.Leaf.RawIssuer, SubjectKeyId: first.Leaf.AuthorityKeyId}
		der, err := x509.CreateCertificate(rand.Reader, first.Leaf, issuer, first.Leaf.PublicKey, first.PrivateKey)
		require.NoError(t, err)
		unsigned := connect(tls.Certificate{Certificate: [][]byte{der}, PrivateKey: first.PrivateKey})
		pass(11 * time.Minute)

		require.True(t, apierrors.IsUnauthorized(errOf(client.For(expired, machines).Get(ctx, "", "a"))))
		require.True(t, apierrors.IsUnauthorized(errOf(client.For(expired, kind.CertificateSigningRequest).List(ctx))))
		require.Equal(t, "Unauthorized", askToEnroll(t, serving, "a"))
		require.Equal(t, "Unauthorized", askToEnroll(t, unsigned, "a"))
		require.Contains(t, askToEnroll(t, expired, "b"), "not that of the agent b")
		require.Contains(t, askToEnroll(t, expired, "a"), "belongs to a live agent")

		require.NoError(t, h.stop())
		pass(11 * time.Minute)
		h.cfg.Token = ""
		h = f.boot(h.cfg)
		for range 3 {
			require.Equal(t, "Held ", askToEnroll(t, expired, "a"))
		}
		require.Contains(t, askToEnroll(t, expired, "a"), "too many enrollments are held")
		held, err := f.cp.HeldEnrollments(ctx)
		require.NoError(t, err)
		require.NoError(t, f.cp.DecideEnrollment(ctx, held[0].ID, admitted))
		pass(timeout)
		require.True(t, agent.Ready(f.machine("a")))
		require.Equal(t, first.Leaf.Subject.Organization, load("client.pem").Leaf.Subject.Organization)

		require.NoError(t, h.stop())
		require.NoError(t, f.cp.Revoke(ctx, first.Leaf.Subject.CommonName))
		f.stop()
		pass(30 * 24 * time.Hour)
		f.start()
		pass(time.Minute)
		require.Equal(t, "Unauthorized", askToEnroll(t, connect(first), "a"), "a revocation outlasts the certificate")
	}, func(cfg *controlplane.Config) {
		cfg.CertificateLifetime, cfg.Agents[0].Enroll = 10*time.Minute, holdReturning
	})
}

// askToEnroll requests a certificate for a new key, and returns the reason of the error, or the request's first condition.
func askToEnroll(t *testing.T, c client.Client, name string) string {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	id := agentapi.ID{Resource: machines.Kind().String(), Name: name, Instance: agentapi.InstanceOf(key.Public())}
	subject := pkix.Name{CommonName: id.User(), Organization: id.Groups()}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: subject}, key)
	require.NoError(t, err)
	requests := client.For(c, kind.CertificateSigningRequest)
	req, err := requests.Create(t.Context(), &certificatesv1.CertificateSigningRequest{
		ObjectMeta: metav1.ObjectMeta{GenerateName: "test-"},
		Spec: certificatesv1.CertificateSigningRequestSpec{
			Request: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}), SignerName: agentapi.ClientSigner,
			Usages: []certificatesv1.KeyUsage{certificatesv1.UsageDigitalSignature, certificatesv1.UsageClientAuth},
		},
	})
	if err != nil {
		return string(apierrors.ReasonForError(err))
	}
	pass(time.Second)
	req, err = requests.Get(t.Context(), "", req.Name)
	require.NoError(t, err)
	return string(req.Status.Conditions[0].Type) + " " + req.Status.Conditions[0].Message
}
