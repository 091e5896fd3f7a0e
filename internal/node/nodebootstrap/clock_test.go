package nodebootstrap

import (
	"crypto/tls"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/authn/pki"
	"github.com/keelson-dev/keelson/internal/certs/trust"
)

func TestVerificationToleratesOnlyWrongClocks(t *testing.T) {
	const day = 24 * time.Hour
	own, err := pki.NewCA("own", day)
	require.NoError(t, err)
	other, err := pki.NewCA("other", day)
	require.NoError(t, err)
	sent := func(ca *pki.CA, user string, hosts ...string) tls.ConnectionState {
		pair, err := ca.Issue(pki.Request{CommonName: user, Hosts: hosts, Validity: time.Hour})
		require.NoError(t, err)
		return tls.ConnectionState{PeerCertificates: trust.ParseCertificates(pair.CertPEM)}
	}
	for name, tt := range map[string]struct {
		local, cluster time.Duration
		valid          bool
	}{
		"right":   {0, 0, true},
		"behind":  {-9 * day, 0, true},
		"ahead":   {9 * day, 0, true},
		"expired": {2 * time.Hour, 2 * time.Hour, false},
	} {
		id := &Identity{}
		id.trust.Store(newTrust(string(own.CertPEM()), ""))
		id.clock.local, id.clock.log = func() time.Time { return time.Now().Add(tt.local) }, zap.NewNop()
		id.clock.observe(time.Now().Add(tt.cluster))
		require.Equal(t, tt.valid, id.verifyServer(sent(own, "api", trust.ServerName)) == nil, name)
		require.Equal(t, tt.valid, id.verifyCaller(sent(own, trust.APIServerUser)) == nil, name)
		require.Equal(t, tt.valid, id.verifyCaller(sent(own, "alice")) == nil, name)
		require.Error(t, id.verifyServer(sent(other, "api", trust.ServerName)), name)
		require.Error(t, id.verifyServer(sent(own, "node", "rack-1")), name)
		require.Error(t, id.verifyCaller(sent(other, trust.APIServerUser)), name)
	}
}
