package agent_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// slowRequest is a request with a Content-Length whose body the test sends in parts.
type slowRequest struct {
	body   *io.PipeWriter
	unsent int
	status atomic.Int32
	ended  atomic.Bool
}

// inEachProtocol runs a test with HTTP/1 and with HTTP/2. begin starts a request with a client certificate, and sends a part of its body.
func inEachProtocol(t *testing.T, test func(t *testing.T, f *fleet, begin beginFunc)) {
	for _, http2 := range []bool{false, true} {
		t.Run(fmt.Sprint("http2=", http2), func(t *testing.T) {
			inFleet(t, func(t *testing.T, f *fleet) {
				test(t, f, func(cert tls.Certificate, method, path string, length int, part string) *slowRequest {
					return f.beginRequest(http2, cert, method, path, length, part)
				})
			})
		})
	}
}

type beginFunc = func(cert tls.Certificate, method, path string, length int, part string) *slowRequest

func (f *fleet) beginRequest(http2 bool, cert tls.Certificate, method, path string, length int, part string) *slowRequest {
	admin, err := f.cp.Kubeconfig(f.t.Context())
	require.NoError(f.t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(admin.CAData)
	transport := &http.Transport{
		DialContext: f.dialer("test"), ForceAttemptHTTP2: http2, DisableKeepAlives: true, WriteBufferSize: 1,
		TLSClientConfig: &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: roots, ServerName: "localhost"},
	}
	reader, writer := io.Pipe()
	request, err := http.NewRequestWithContext(f.t.Context(), method, "https://"+apiAddress+path, reader)
	require.NoError(f.t, err)
	request.ContentLength = int64(length)
	request.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	r := &slowRequest{body: writer, unsent: length}
	f.t.Cleanup(func() { _ = writer.Close() })
	go func() {
		defer r.ended.Store(true)
		if response, err := transport.RoundTrip(request); err == nil {
			r.status.Store(int32(response.StatusCode))
			_, _ = io.Copy(io.Discard, response.Body)
			_ = response.Body.Close()
		}
	}()
	r.send(part)
	return r
}

func (r *slowRequest) send(part string) {
	r.unsent -= len(part)
	last := r.unsent == 0
	go func() {
		_, _ = io.WriteString(r.body, part) // it fails if the request has ended
		if last {
			_ = r.body.Close()
		}
	}()
	pass(time.Second)
}

func TestRevocationEndsRequestsWithALength(t *testing.T) {
	inEachProtocol(t, func(t *testing.T, f *fleet, begin beginFunc) {
		a := f.join("a")
		f.setCut(true, a.dir) // its own heartbeats would replace the test's
		pair, err := os.ReadFile(filepath.Join(a.dir, "pki", "client.pem"))
		require.NoError(t, err)
		cert, err := tls.X509KeyPair(pair, pair)
		require.NoError(t, err)
		lease, err := client.For(f.cp.Client(), kind.Lease).Get(t.Context(), agentapi.LeaseNamespace,
			agentapi.ID{Resource: machines.Kind().String(), Name: "a"}.Lease())
		require.NoError(t, err)
		var beat bytes.Buffer
		require.NoError(t, json.NewEncoder(&beat).Encode(agentapi.Heartbeat{Renewed: lease.Spec.RenewTime.UnixMicro()}))

		const path, patch = "/apis/example.com/v1/machines/a/", `{"status":{"state":"forged"}}`
		heartbeats := begin(cert, http.MethodPost, path+agentapi.HeartbeatSubresource, 1_000_000, beat.String())
		require.EqualValues(t, http.StatusOK, heartbeats.status.Load())
		write := begin(cert, http.MethodPatch, path+"status", len(patch), patch[:10])
		require.False(t, heartbeats.ended.Load())
		require.False(t, write.ended.Load(), write.status.Load())

		require.NoError(t, f.cp.Revoke(t.Context(), "system:agent:machines.example.com:a"))
		pass(3 * time.Second)
		require.True(t, heartbeats.ended.Load(), "heartbeats")
		require.True(t, write.ended.Load(), "a write that waits for its body")
		write.send(patch[10:])
		require.Equal(t, "up", f.machine("a").Status.State)
	})
}

func TestRevokedAdministratorCannotFinishARequest(t *testing.T) {
	testenv.Long(t)
	inEachProtocol(t, func(t *testing.T, f *fleet, begin beginFunc) {
		admin, err := f.cp.Kubeconfig(t.Context())
		require.NoError(t, err)
		cert, err := tls.X509KeyPair(admin.CertData, admin.KeyData)
		require.NoError(t, err)
		held := map[string]*slowRequest{}
		bodies := map[string]string{
			adminapi.BackupPath: `{   }`, adminapi.KubeconfigPath: `{"user":"ann"}`,
			adminapi.RevokePath: `{"user":"ann","force":true}`,
		}
		for path, body := range bodies {
			require.EqualValues(t, http.StatusOK, begin(cert, http.MethodPost, path, len(body), body).status.Load(), path)
			held[path] = begin(cert, http.MethodPost, path, len(body), body[:2])
		}
		own := `{"user":"keelson-admin"}`
		require.EqualValues(t, http.StatusOK, begin(cert, http.MethodPost, adminapi.RevokePath, len(own), own).status.Load())
		for path, request := range held {
			request.send(bodies[path][2:])
			require.True(t, request.ended.Load(), path)
			require.NotEqualValues(t, http.StatusOK, request.status.Load(), path)
		}
	})
}
