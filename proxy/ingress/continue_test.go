package ingress_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/proxy/ingress"
)

func TestASlowRejectionInsteadOfContinueArrivesWhole(t *testing.T) {
	reject := func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack() // or net/http would announce that it closes the connection
		if !assert.NoError(t, err) {
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 417 No\r\nContent-Length: 2\r\n\r\nn")
		time.Sleep(100 * time.Millisecond)
		_, _ = io.WriteString(conn, "o")
		_, _ = io.Copy(io.Discard, conn) // unread data would reset the connection
	}
	conn, err := net.Dial("tcp", startShop(t, reject, ingress.Config{Transport: slowTransport{}}))
	require.NoError(t, err)
	defer conn.Close()
	code, body := postAfterContinue(t, conn)
	require.Equal(t, http.StatusExpectationFailed, code)
	require.Equal(t, "no", body)
}

// slowTransport reads a request's body late, so that the proxy has begun to forward the response by then.
type slowTransport struct{}

func (slowTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Body = slowBody{r.Body}
	return (&http.Transport{ExpectContinueTimeout: time.Minute, IdleConnTimeout: time.Millisecond}).RoundTrip(r)
}

type slowBody struct{ io.ReadCloser }

func (b slowBody) Read(p []byte) (int, error) {
	time.Sleep(20 * time.Millisecond)
	return b.ReadCloser.Read(p)
}

// postAfterContinue sends a request whose body waits for 100 Continue, and returns the final response.
func postAfterContinue(t *testing.T, conn net.Conn) (int, string) {
	input := bufio.NewReader(conn)
	output := "POST / HTTP/1.1\r\nHost: shop.example\r\nExpect: 100-continue\r\nContent-Length: 4\r\n\r\n"
	for {
		_, err := io.WriteString(conn, output)
		require.NoError(t, err)
		response, err := http.ReadResponse(input, nil)
		require.NoError(t, err)
		body, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		if response.StatusCode != http.StatusContinue {
			return response.StatusCode, string(body)
		}
		output = "body"
	}
}
