package hostnet

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b Backoff
		closedByServer := func(context.Context) (net.Conn, error) {
			near, far := net.Pipe()
			return near, far.Close()
		}
		connect := func(address string) (conn net.Conn, seconds float64) {
			for start := time.Now(); ; <-time.After(10 * time.Millisecond) {
				if conn, err := b.Dial(t.Context(), address, closedByServer); err == nil {
					_, _ = conn.Write([]byte("hello"))
					return conn, time.Since(start).Seconds()
				}
			}
		}
		requirePauses := func(address string, longest ...float64) {
			t.Helper()
			for _, seconds := range longest {
				conn, pause := connect(address)
				require.InDelta(t, seconds*3/4, pause, seconds/4)
				require.NoError(t, conn.Close())
			}
		}
		requirePauses("a", 0, 0, 0)
		b.Succeeded(16*time.Second, 0)
		requirePauses("a", 0, 2, 4, 8, 16, 16)
		requirePauses("b", 0, 2)

		served, _ := connect("a")
		b.Succeeded(16*time.Second, time.Minute)
		require.NoError(t, served.Close())
		unused, err := b.Dial(t.Context(), "a", closedByServer)
		require.NoError(t, err)
		require.NoError(t, unused.Close())
		_, err = b.Dial(t.Context(), "a", func(context.Context) (net.Conn, error) { return nil, net.ErrClosed })
		require.ErrorIs(t, err, net.ErrClosed)
		requirePauses("a", 0, 2, 2, 2)
		<-time.After(time.Minute)
		requirePauses("a", 0, 2, 4)
	})
}

func TestBackoffTimeout(t *testing.T) {
	const base = 10 * time.Second
	var b Backoff
	require.Equal(t, base, b.Timeout(base, time.Minute))

	b.Succeeded(20*time.Second, 0)
	require.Equal(t, 20*time.Second, b.Timeout(base, 0))
	require.Equal(t, 24*time.Second, b.Timeout(base, 12*time.Second))
	require.Equal(t, 30*time.Second, b.Timeout(base, time.Minute))
}
