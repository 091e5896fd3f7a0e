package clustersecret

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

func mustParse(t *testing.T, text string) (Secrets, Credentials) {
	secrets, err := Parse(text)
	require.NoError(t, err)
	credentials, err := ParseCredentials(secrets.Credential())
	require.NoError(t, err)
	return secrets, credentials
}

// server responds with whether its client is a member, and counts what clients reveal.
type server struct {
	secrets Secrets
	config  *tls.Config
	serving sync.WaitGroup

	mu                     sync.Mutex
	certificates, requests int
}

func newServer(secrets Secrets) *server {
	return &server{secrets: secrets, config: secrets.ServerTLS()}
}

func (s *server) dial(context.Context, string, string) (net.Conn, error) {
	near, far := memnet.Pipe()
	s.serving.Go(func() {
		defer far.Close()
		s.serve(far)
	})
	return near, nil
}

func (s *server) serve(raw net.Conn) {
	var mark [1]byte
	if _, err := io.ReadFull(raw, mark[:]); err != nil || mark[0] != Mark {
		return
	}
	conn := tls.Server(raw, s.config)
	_, err := http.ReadRequest(bufio.NewReader(conn))
	state := conn.ConnectionState()
	s.mu.Lock()
	s.certificates += len(state.PeerCertificates)
	if err == nil {
		s.requests++
	}
	s.mu.Unlock()
	fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n%.1s", fmt.Sprint(s.secrets.IsMember(&state)))
}

var request = Request{Address: "a:6443", Method: http.MethodGet, Path: "/"}

func TestListsNeedOneCommonSecret(t *testing.T) {
	old, next := New(), New()
	_, common := mustParse(t, next)
	both := old + "," + next
	for _, lists := range [][2]string{{next, next}, {next, both}, {both, next}, {next + "," + old, both}} {
		secrets, credentials := mustParse(t, lists[0])
		theirs, _ := mustParse(t, lists[1])
		s := newServer(theirs)

		resp, err := secrets.Call(t.Context(), s.dial, request)
		require.NoError(t, err)
		require.Equal(t, "t", string(resp.Body))
		resp, token, err := credentials.Call(t.Context(), s.dial, request)
		require.NoError(t, err)
		require.Equal(t, "f", string(resp.Body))
		require.Equal(t, common[0].token, token)
		s.serving.Wait()
	}
}

// withoutKey returns a certificate that has a secret's public key, as a credential does, and another private key.
func withoutKey(t *testing.T, of Secrets) Secrets {
	other, _ := mustParse(t, New())
	certificate := &tls.Certificate{Certificate: of[0].certificate.Certificate, PrivateKey: other[0].certificate.PrivateKey}
	return Secrets{{credential: of[0].credential, certificate: certificate}}
}

func TestServerWithoutTheSecretLearnsNothing(t *testing.T) {
	secrets, credentials := mustParse(t, New())
	other, _ := mustParse(t, New())
	for want, s := range map[string]*server{"another secret": newServer(other), "invalid signature": newServer(withoutKey(t, secrets))} {
		_, err := secrets.Call(t.Context(), s.dial, request)
		require.ErrorContains(t, err, want)
		_, token, err := credentials.Call(t.Context(), s.dial, request)
		require.ErrorContains(t, err, want)
		require.Empty(t, token)

		s.serving.Wait()
		require.Zero(t, s.certificates)
		require.Zero(t, s.requests)
	}
}

func TestClientWithoutTheSecretIsNoMember(t *testing.T) {
	secrets, credentials := mustParse(t, New())
	other, _ := mustParse(t, New())
	s := newServer(secrets)
	defer s.serving.Wait()

	_, err := withoutKey(t, secrets).Call(t.Context(), s.dial, request)
	require.Error(t, err)
	resp, err := credentials[0].call(t.Context(), s.dial, request, other[0].certificate)
	require.NoError(t, err)
	require.Equal(t, "f", string(resp.Body))
}

func TestSilentServerTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		secrets, _ := mustParse(t, New())
		_, err := secrets.Call(t.Context(), func(context.Context, string, string) (net.Conn, error) {
			near, _ := memnet.Pipe()
			return near, nil
		}, request)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}
