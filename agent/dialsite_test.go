package agent_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/audit"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/certs/trust"
	"github.com/keelson-dev/keelson/internal/conn/streamlimit"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

const socketProtocol = "v1.stream.keelson.dev"

var dialAdmin = authn.User{Name: "alice", Groups: []string{"system:masters"}}

// inPortSite runs a test with the unit j, on an agent behind NAT whose tunnel ends at the first member. The token "secret" is that of an
// administrator, carol.
func inPortSite(t *testing.T, members int, handle func(net.Conn), test func(*testing.T, *site, *auditLines)) {
	synctest.Test(t, func(t *testing.T) {
		var audited auditLines
		s := newSite(t, members, func(s *site, i int, cfg *controlplane.Config) {
			units := farmConfig()
			cfg.Kinds, cfg.Agents, cfg.Scheduler = units.Kinds, units.Agents, units.Scheduler
			cfg.Audit = &audit.Config{Writer: &audited}
			cfg.Authenticators = []authn.Authenticator{
				authn.Tokens(map[string]authn.User{"secret": {Name: "carol", Groups: dialAdmin.Groups}}),
			}
			if members > 1 {
				s.byMemberConfig(i, cfg)
			}
		})
		f := &farm{fleet: s.fleet}
		f.host("a", withRunner(servingWeb(handle)), func(cfg *agent.Config) {
			cfg.Servers, cfg.Dial = []string{"https://" + balancerAddress}, s.dialFromNAT
		})
		f.submit("j", withPorts(agent.Policy{}))
		test(t, s, &audited)
	})
}

func TestDialOverHTTPSAcrossMembers(t *testing.T) {
	testenv.Long(t)
	inPortSite(t, 3, shout, func(t *testing.T, s *site, audited *auditLines) {
		alice := client.For(s.remote(dialAdmin), jobs)
		dial := func() net.Conn {
			conn, err := alice.Dial(t.Context(), "default", "j", "web")
			require.NoError(t, err)
			return conn
		}
		requireShouts(t, dial(), strings.Repeat("far ", 300_000))
		pass(time.Second)
		require.Regexp(t, `jobs/j/keelson-dial\?port=web.*"verb":"create".*"alice"`, audited.String())
		_, err := client.For(s.remote(authn.User{Name: "bob"}), jobs).Dial(t.Context(), "default", "j", "web")
		require.ErrorContains(t, err, `cannot create resource "jobs/keelson-dial"`)

		conn := dial()
		require.NoError(t, s.stops[0]())
		_, err = io.ReadAll(conn)
		require.ErrorContains(t, err, "the stream to the unit's agent broke")
		require.NoError(t, conn.Close())
		pass(30 * time.Second)
		requireShouts(t, dial(), "again")
	})
}

func TestDialsShareTheStreamsOfAMachine(t *testing.T) {
	testenv.Long(t)
	inPortSite(t, 1, shout, func(t *testing.T, s *site, _ *auditLines) {
		roles, err := kind.NewSet(kind.ClusterRole.Kind(), kind.ClusterRoleBinding.Kind())
		require.NoError(t, err)
		_, err = client.Apply(t.Context(), s.cp.Client(), roles, []byte(`
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: dial}
rules: [{apiGroups: [example.com], resources: [jobs/keelson-dial], verbs: [create]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: dial}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: dial}
subjects: [{kind: User, name: bob}]`))
		require.NoError(t, err)
		pass(time.Second)
		bob := client.For(s.cp.ClientFor(authn.User{Name: "bob"}), jobs)
		var last net.Conn
		for range streamlimit.PerUser {
			last, err = bob.Dial(t.Context(), "default", "j", "web")
			require.NoError(t, err)
		}
		_, err = bob.Dial(t.Context(), "default", "j", "web")
		require.True(t, apierrors.IsTooManyRequests(err), "%v", err)
		require.NoError(t, last.Close())
		synctest.Wait()
		last, err = bob.Dial(t.Context(), "default", "j", "web")
		require.NoError(t, err)
		requireShouts(t, last, "free")
	})
}

// openSocket dials the port web with a WebSocket, as a browser that has the certificate of alice. It returns the response's code.
func (s *site) openSocket(origin string, protocols ...string) (*websocket.Conn, int) {
	k, err := s.cp.KubeconfigFor(s.t.Context(), dialAdmin)
	require.NoError(s.t, err)
	cert, err := tls.X509KeyPair(k.CertData, k.KeyData)
	require.NoError(s.t, err)
	cfg := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: trust.ServerName, Certificates: []tls.Certificate{cert}}
	require.True(s.t, cfg.RootCAs.AppendCertsFromPEM(k.CAData))
	transport := &http.Transport{DialContext: s.dialer("user"), TLSClientConfig: cfg}
	defer transport.CloseIdleConnections()
	url := "wss://" + apiAddress + "/apis/example.com/v1/namespaces/default/jobs/j/keelson-dial?port=web"
	conn, response, _ := websocket.Dial(s.t.Context(), url, &websocket.DialOptions{ //nolint:bodyclose // the package closes it
		HTTPClient: &http.Client{Transport: transport}, HTTPHeader: http.Header{"Origin": {origin}}, Subprotocols: protocols,
	})
	require.NotNil(s.t, response)
	if conn != nil {
		s.t.Cleanup(func() { _ = conn.CloseNow() })
	}
	return conn, response.StatusCode
}

func TestWebSocketFromAnotherOriginNeedsAToken(t *testing.T) {
	inPortSite(t, 1, shout, func(t *testing.T, s *site, audited *auditLines) {
		token := func(text string) string {
			return "base64url.bearer.authorization.k8s.io." + base64.RawURLEncoding.EncodeToString([]byte(text))
		}
		for _, c := range []struct {
			origin    string
			protocols []string
			code      int
			user      string
		}{
			{"https://" + apiAddress, []string{socketProtocol}, http.StatusSwitchingProtocols, "alice"},
			{"https://shop.example", []string{token("secret"), socketProtocol}, http.StatusSwitchingProtocols, "carol"},
			{"https://shop.example", []string{socketProtocol}, http.StatusUnauthorized, ""},
			{"https://shop.example", []string{token("wrong"), socketProtocol}, http.StatusUnauthorized, ""},
			{"http://" + apiAddress, []string{socketProtocol}, http.StatusUnauthorized, ""},
			{"null", []string{socketProtocol}, http.StatusUnauthorized, ""},
			{"", []string{"v5.channel.k8s.io"}, http.StatusBadRequest, "alice"},
		} {
			before := len(audited.String())
			conn, code := s.openSocket(c.origin, c.protocols...)
			require.Equal(t, c.code, code, "%+v", c)
			if conn != nil {
				require.Equal(t, socketProtocol, conn.Subprotocol())
				require.NoError(t, conn.CloseNow())
			}
			pass(time.Second)
			require.Regexp(t, `keelson-dial\?port=web.*"verb":"create".*`+c.user, audited.String()[before:])
		}
	})
}

func TestWebSocketTellsACloseFromABreak(t *testing.T) {
	testenv.Long(t)
	var inputs chan error
	count := func(conn net.Conn) {
		_, err := io.CopyN(io.Discard, conn, 1<<20)
		if err == nil {
			_, err = conn.Read(make([]byte, 1))
		}
		inputs <- err
	}
	inPortSite(t, 1, count, func(t *testing.T, s *site, _ *auditLines) {
		inputs = make(chan error, 1) // in the bubble
		ctx := context.WithoutCancel(t.Context())
		open := func(kind websocket.MessageType) *websocket.Conn {
			conn, _ := s.openSocket("", socketProtocol)
			require.NoError(t, conn.Write(ctx, kind, make([]byte, 1+1<<20)))
			return conn
		}
		requireClose := func(conn *websocket.Conn, want websocket.StatusCode) {
			_, _, err := conn.Read(ctx)
			require.Equal(t, want, websocket.CloseStatus(err), "%v", err)
			require.ErrorIs(t, <-inputs, syscall.ECONNRESET)
		}
		require.NoError(t, open(websocket.MessageBinary).Close(websocket.StatusNormalClosure, ""))
		require.Equal(t, io.EOF, <-inputs)

		require.NoError(t, open(websocket.MessageBinary).CloseNow())
		require.ErrorIs(t, <-inputs, syscall.ECONNRESET)

		requireClose(open(websocket.MessageText), websocket.StatusUnsupportedData)

		conn := open(websocket.MessageBinary)
		s.setCut(true, "balancer")
		requireClose(conn, websocket.StatusInternalError)
	})
}
