package ingress_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/proxy/ingress"
)

func TestASlowRejectionInsteadOfContinueArrivesWhole(t *testing.T) {
	responded, reading := make(chan struct{}), make(chan struct{})
	reject := func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack() // or net/http would announce that it closes the connection
		if !assert.NoError(t, err) {
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 417 No\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nn\r\n")
		<-reading
		_, _ = io.WriteString(conn, "1\r\no\r\n0\r\n\r\n")
	}
	transport := lateTransport{beforeRead: sync.OnceFunc(func() {
		<-responded
		close(reading)
	})}
	conn, err := net.Dial("tcp", startShop(t, reject, ingress.Config{Transport: transport}))
	require.NoError(t, err)
	defer conn.Close()

	_, err = io.WriteString(conn, "POST / HTTP/1.1\r\nHost: shop.example\r\nExpect: 100-continue\r\nContent-Length: 4\r\n\r\n")
	require.NoError(t, err)
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	close(responded)
	require.NoError(t, err)
	defer response.Body.Close()
	require.Equal(t, http.StatusExpectationFailed, response.StatusCode)
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.Equal(t, "no", string(body))
}

// lateTransport lets a test decide when a request's body is read.
type lateTransport struct{ beforeRead func() }

func (l lateTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Body = lateBody{ReadCloser: r.Body, beforeRead: l.beforeRead}
	return (&http.Transport{ExpectContinueTimeout: time.Minute}).RoundTrip(r)
}

type lateBody struct {
	io.ReadCloser
	beforeRead func()
}

func (b lateBody) Read(p []byte) (int, error) {
	b.beforeRead()
	return b.ReadCloser.Read(p)
}
