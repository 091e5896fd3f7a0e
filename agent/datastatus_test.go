package agent_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// adminStatus returns those that the cluster's status names.
func (f *farm) adminStatus() (status adminapi.Status) {
	admin, err := f.cp.Kubeconfig(f.t.Context())
	require.NoError(f.t, err)
	cert, err := tls.X509KeyPair(admin.CertData, admin.KeyData)
	require.NoError(f.t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(admin.CAData)
	transport := &http.Transport{
		DialContext: f.dialer("test"), DisableKeepAlives: true,
		TLSClientConfig: &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: roots, ServerName: "localhost"},
	}
	request, err := http.NewRequestWithContext(f.t.Context(), http.MethodGet, "https://"+apiAddress+adminapi.StatusPath, nil)
	require.NoError(f.t, err)
	response, err := transport.RoundTrip(request)
	require.NoError(f.t, err)
	defer func() { _ = response.Body.Close() }()
	require.Equal(f.t, http.StatusOK, response.StatusCode)
	require.NoError(f.t, json.NewDecoder(response.Body).Decode(&status))
	return status
}

func TestStatusNamesTheAgentsThatARestoreWaitsFor(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.dataHost("a")
		f.submit("j", keeping(agent.Move, 0))
		b := f.dataHost("b")
		restore := f.backupForData()
		f.crash(b)
		require.Empty(t, f.adminStatus().UnreportedAgents)

		restore()
		require.NoError(t, f.edit(func(s *jobSpec) { s.Lingers = 1 }))
		pass(3 * timeout)
		require.EqualValues(t, 2, f.job("j").Status.Starts, "its data was in use, so it waits for no other machine")
		f.stop()
		f.start()
		require.Equal(t, []string{"machine/b"}, f.adminStatus().UnreportedAgents)

		require.NoError(t, client.For(f.cp.Client(), machines).Delete(t.Context(), "", "b"))
		pass(timeout)
		require.Empty(t, f.adminStatus().UnreportedAgents)
	})
}
