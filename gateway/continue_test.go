package gateway_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/gateway"
)

func TestAUnitThatRespondsInsteadOfContinueCanStillReadTheBody(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = hijacked(func(conn net.Conn, input io.Reader) {
			writeRaw(conn, "HTTP/1.1 200 OK\nContent-Length: 4\n\n")
			_, _ = io.CopyN(conn, input, 4) // the client checks the result
		})
		s.start("web", serving(0))
		f := s.frontFor(func(*gateway.Target) {}, gateway.Config{})
		transport := &http.Transport{DialContext: f.dial, ExpectContinueTimeout: time.Hour}
		defer transport.CloseIdleConnections()

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://web", strings.NewReader("echo"))
		require.NoError(t, err)
		request.Header.Set("Expect", "100-continue")
		require.Equal(t, "200 echo", summarize(transport.RoundTrip(request)))
	})
}
