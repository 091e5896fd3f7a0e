package outages

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/certs/clustersecret"
	"github.com/keelson-dev/keelson/internal/plane/membership"
)

func TestCredentialMakesNoMember(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		d.hosts = []string{"x"}
		d.up("x")
		credential := d.credential(d.secret)
		credentials, err := clustersecret.ParseCredentials(credential)
		require.NoError(t, err)
		for _, path := range []string{membership.Path, membership.ReportPath} {
			for method, want := range map[string]int{"POST": 403, "GET": 404} {
				req := clustersecret.Request{Address: "x:6443", Method: method, Path: path, Body: []byte(`{"name":"w","address":"w:6443"}`)}
				resp, _, err := credentials.Call(t.Context(), d.dialer("w"), req)
				require.NoError(t, err)
				require.Equal(t, want, resp.Code, "%s %s: %s", method, path, resp.Body)
			}
		}

		hash, err := d.running["x"].CAHash(t.Context())
		require.NoError(t, err)
		byToken := membership.Client{Servers: urls("x"), CAHash: hash, Token: credential, Dial: d.dialer("w")}
		_, err = byToken.Join(t.Context(), membership.Request{Name: "w", Address: "w:6443"})
		require.ErrorContains(t, err, "cannot add a control plane")
		d.requireOneCluster()
	})
}

func TestCredentialIsATokenWithoutAName(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		d.hosts = []string{"x"}
		d.up("x")
		credential := d.credential(d.secret)
		w := d.worker("w", credential)
		d.awaitWorker("x", "w")

		// After a deletion, it enrolls again.
		require.NoError(t, client.For(d.running["x"].Client(), machines).Delete(t.Context(), "", "w"))
		require.ErrorIs(t, d.failure(w), agent.ErrRemoved)
		w = d.worker("w", credential)
		d.awaitWorker("x", "w")

		require.NoError(t, w.stop())
		require.NoError(t, os.Rename(filepath.Join(d.dir, "w"), filepath.Join(d.dir, "original")))
		require.ErrorContains(t, d.failure(d.worker("w", credential)), "belongs to another machine")

		w = d.worker("revoked", credential)
		d.awaitWorker("x", "revoked")
		require.NoError(t, d.running["x"].Revoke(t.Context(), "system:agent:machines.example.com:revoked"))
		require.ErrorIs(t, d.failure(w), agent.ErrRevoked)
		require.ErrorContains(t, d.failure(d.worker("revoked", credential)), "takes a token that was created after that")

		d.stop("x")
		d.enroll = func(_ context.Context, e agent.Enrollment) (agent.Decision, error) {
			return agent.Decision{Verdict: agent.Deny, Reason: "not with " + e.TokenID}, nil
		}
		d.up("x")
		require.ErrorContains(t, d.failure(d.worker("denied", credential)), "not with system:agent-credential:")
	})
}

// trustLeafOnlyCA returns the first step of a rotation to a CA with a path length of 0.
func trustLeafOnlyCA(t *testing.T) controlplane.CARotation {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "own"}, IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(10, 0, 0),
	}
	certDER, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)

	encode := func(label string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}))
	}
	return controlplane.CARotation{Step: "trust", Certificate: encode("CERTIFICATE", certDER), Key: encode("PRIVATE KEY", keyDER)}
}

func TestCredentialOutlastsTheCA(t *testing.T) {
	inDeployment(t, func(t *testing.T, d *deployment) {
		d.hosts = []string{"x"}
		d.up("x")
		credential := d.credential(d.secret)
		w := d.worker("off", credential)
		d.awaitWorker("x", "off")
		require.NoError(t, w.stop())

		// The CA in the middle cannot sign its successor, so no chain leads from the agent's CA to the last one.
		for _, first := range []controlplane.CARotation{trustLeafOnlyCA(t), {Step: "trust"}} {
			for _, step := range []controlplane.CARotation{first, {Step: "issue"}, {Step: "retire", Force: true}} {
				require.NoError(t, d.running["x"].RotateCA(t.Context(), step))
				time.Sleep(time.Minute)
			}
		}
		w = d.worker("off", credential)
		d.awaitWorker("x", "off")

		// It also replaces a certificate that has expired.
		require.NoError(t, w.stop())
		d.stop("x")
		time.Sleep(2 * 365 * 24 * time.Hour)
		d.up("x")
		w = d.worker("off", credential)
		time.Sleep(2 * time.Minute)
		d.awaitWorker("x", "off")
		d.requireLogged("off", "has a valid certificate again")

		// The same secret does not make a new cluster the agent's own.
		require.NoError(t, w.stop())
		d.wipe("x")
		d.up("x")
		d.worker("off", credential)
		time.Sleep(time.Minute)
		d.requireLogged("off", "belongs to another cluster")
	})
}
