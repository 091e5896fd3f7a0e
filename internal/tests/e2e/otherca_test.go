package e2e_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authn/pki"
)

// TestRevokeSparesOtherCAs moves a user from the cluster's certificates to those of a company's CA.
func TestRevokeSparesOtherCAs(t *testing.T) {
	ca, err := pki.NewCA("company", time.Hour)
	require.NoError(t, err)
	pair, err := ca.Issue(pki.Request{CommonName: "ann", Organizations: []string{authn.GroupMasters}})
	require.NoError(t, err)
	cert, err := pair.TLS()
	require.NoError(t, err)
	cluster := start(t, keelson.Config{
		Listen: "127.0.0.1:0", Without: keelson.Controllers | keelson.Scheduler, Authenticators: []authn.Authenticator{authn.Certificates(ca.Pool())},
	})
	cfg, err := cluster.Kubeconfig(t.Context())
	require.NoError(t, err)
	require.NoError(t, cluster.ForceRevoke(t.Context(), "ann"))
	code, body := getWithToken(t, trusting(t, cfg.CAData, cert), cluster.URL()+"/api/v1/namespaces", "")
	require.Equal(t, http.StatusOK, code, body)
}
