package kubelet_test

import (
	"context"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	authorizationv1 "k8s.io/api/authorization/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/certificate"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/certs/certrotation"
)

// TestIdentityOutlivesItsCertificates runs a kubelet for longer than its certificates last, with a restart in between.
func TestIdentityOutlivesItsCertificates(t *testing.T) {
	dir, err := os.OpenRoot(t.TempDir())
	require.NoError(t, err)
	defer func() { require.NoError(t, dir.Close()) }()
	synctest.Test(t, func(t *testing.T) {
		ca, err := pki.NewCA("test", 0)
		require.NoError(t, err)
		cp := controllertest.New(t)
		require.NoError(t, certificate.New(cp.Manager, certificate.Config{
			Authority: ca, Validity: 30 * time.Hour, Hosts: []string{"api"}, Allowed: func(context.Context, authorizationv1.SubjectAccessReviewSpec) (bool, error) { return true, nil },
		}))
		cp.Start()
		agent := cp.Server.Client(authn.User{Name: "system:node:rack-1", Groups: []string{authn.GroupNodes}})
		require.NoError(t, dir.WriteFile("server.pem", nil, 0o600), "an empty file is as good as none")
		client, serving := certrotation.Node("rack-1")
		for i, profile := range []certrotation.Profile{client, serving} {
			cert, err := certrotation.Open(dir, profile, nil, nil)
			require.NoError(t, err)
			require.False(t, cert.Valid())
			_, err = cert.Certificate()
			require.ErrorContains(t, err, "no certificate yet")
			require.NoError(t, cert.Obtain(t.Context(), agent))
			first, err := cert.Certificate()
			require.NoError(t, err)

			cert, err = certrotation.Open(dir, profile, nil, nil)
			require.NoError(t, err)
			again, err := cert.Certificate()
			require.NoError(t, err)
			require.Equal(t, first.Certificate, again.Certificate, "it is kept")
			ctx, cancel := context.WithCancel(t.Context())
			ended := make(chan error, 1)
			go func() { ended <- cert.Run(ctx, agent) }()
			for range 24 {
				time.Sleep(3 * time.Hour)
				require.True(t, cert.Valid())
			}
			now, err := cert.Certificate()
			require.NoError(t, err)
			require.NotEqual(t, first.PrivateKey, now.PrivateKey)
			if isServing := i == 1; isServing {
				require.Equal(t, []string{"rack-1"}, now.Leaf.DNSNames)
			}
			cancel()
			require.NoError(t, <-ended)
		}
		client, _ = certrotation.Node("rack-2")
		_, err = certrotation.Open(dir, client, nil, nil)
		require.ErrorContains(t, err, "another node has this directory")

		// A certificate for the control plane's own name needs manual approval.
		other, err := os.OpenRoot(t.TempDir())
		require.NoError(t, err)
		defer func() { require.NoError(t, other.Close()) }()
		_, serving = certrotation.Node("api")
		api, err := certrotation.Open(other, serving, nil, nil)
		require.NoError(t, err)
		short, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err = api.Obtain(short, cp.Server.Client(authn.User{Name: "system:node:api", Groups: []string{authn.GroupNodes}}))
		require.ErrorContains(t, err, "kubectl certificate approve node-csr-")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NotEmpty(t, controllertest.List(cp, kind.CertificateSigningRequest, ""))
	})
}
