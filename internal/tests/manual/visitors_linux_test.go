package manual_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// visitors are the users of the app in docs/production.md, and the load balancer between them and the gateways.
type visitors struct {
	t        *testing.T
	gateways []string
	dials    atomic.Int64

	keeping      *http.Client // keeps a connection with HTTP/2
	reconnecting *http.Client // opens one with HTTP/1.1 for each request
}

func newVisitors(s *site) *visitors {
	v := &visitors{t: s.t, gateways: []string{s.machines["gateway-1"].address, s.machines["gateway-2"].address}}
	roots := x509.NewCertPool()
	require.True(s.t, roots.AppendCertsFromPEM([]byte(readFile(s.t, filepath.Join(s.dir, "tls.crt")))))
	newClient := func(keep bool) *http.Client {
		transport := &http.Transport{
			DialContext: v.dial, TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: keep, DisableKeepAlives: !keep,
		}
		s.t.Cleanup(transport.CloseIdleConnections)
		return &http.Client{Transport: transport, Timeout: time.Minute}
	}
	v.keeping, v.reconnecting = newClient(true), newClient(false)
	return v
}

// dial connects to the next gateway that is ready. It does not try another if that fails.
func (v *visitors) dial(ctx context.Context, network, _ string) (net.Conn, error) {
	checker := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	first := int(v.dials.Add(1)) % len(v.gateways)
	for _, address := range slices.Concat(v.gateways[first:], v.gateways[:first]) {
		response, err := checker.Get("http://" + address + ":9465/readyz")
		if err != nil {
			continue
		}
		_ = response.Body.Close()
		if response.StatusCode == http.StatusOK {
			return new(net.Dialer).DialContext(ctx, network, address+":443")
		}
	}
	return nil, errors.New("no gateway is ready")
}

// visit returns an error unless one of the app's two versions responds.
func (v *visitors) visit(client *http.Client, path string) error {
	response, err := client.Get("https://hello.default.apps.example.com" + path)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && string(body) != "one\n" && string(body) != "two\n" {
		return fmt.Errorf("%s: %s", response.Status, body)
	}
	return err
}

// keepVisiting sends requests with both clients until stop is called. Each one that fails also fails the test.
func (v *visitors) keepVisiting() (stop func()) {
	ctx, cancel := context.WithCancel(v.t.Context())
	var visiting sync.WaitGroup
	for _, client := range []*http.Client{v.keeping, v.reconnecting} {
		visiting.Go(func() {
			pace := time.NewTicker(20 * time.Millisecond)
			defer pace.Stop()
			sent := 0
			for ; ctx.Err() == nil; <-pace.C {
				sent++
				assert.NoError(v.t, v.visit(client, "/"), "at %s", time.Now().Format(time.StampMilli))
			}
			v.t.Logf("a client has sent %d requests", sent)
		})
	}
	stop = func() {
		cancel()
		visiting.Wait()
	}
	v.t.Cleanup(stop)
	return stop
}
