package gateway_test

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/gateway"
)

// firstSticks is a listener whose first connection ignores what it receives once stuck is set.
type firstSticks struct {
	net.Listener
	stuck    *atomic.Bool
	accepted *atomic.Int32
}

func (l firstSticks) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil && l.accepted.Add(1) == 1 {
		conn = stuckConn{Conn: conn, stuck: l.stuck}
	}
	return conn, err
}

type stuckConn struct {
	net.Conn
	stuck *atomic.Bool
}

func (c stuckConn) Read(p []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(p); err != nil || !c.stuck.Load() {
			return n, err
		}
	}
}

func TestAnHTTP2ConnectionThatItsUnitIgnoresIsReplaced(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		var stuck atomic.Bool
		var accepted atomic.Int32
		s.serve = func(_ context.Context, listener net.Listener) {
			server := &http.Server{Protocols: bothProtocols(), Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Unit", "only")
				endCall(w, "0")
			})}
			_ = server.Serve(firstSticks{Listener: listener, stuck: &stuck, accepted: &accepted})
		}
		s.startSet(1, serving(0))
		f := s.front(gateway.Config{})
		f.useHTTP2()
		require.Equal(t, "only", f.call("pool?h2", time.Second))
		require.Equal(t, "only", f.call("pool?h2", time.Second))

		synctest.Wait() // the last frames of a stream can follow its response, and would be a sign of life
		stuck.Store(true)
		require.Empty(t, f.call("pool?h2", time.Second))
		s.Advance(time.Millisecond) // the gateway learns that the client has left
		for range 3 {
			require.Equal(t, "only", f.call("pool?h2", time.Second))
		}
		require.EqualValues(t, 2, accepted.Load())
	})
}
