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
		connect := func() (net.Conn, float64) {
			for start := time.Now(); ; {
				conn, err := b.Dial(t.Context(), func(context.Context) (net.Conn, error) {
					near, _ := net.Pipe()
					return near, nil
				})
				if err == nil {
					return conn, time.Since(start).Seconds()
				}
			}
		}
		requirePauses := func(longest ...float64) {
			for _, seconds := range longest {
				conn, pause := connect()
				require.InDelta(t, seconds*3/4, pause, seconds/4)
				require.NoError(t, conn.Close())
				require.NoError(t, conn.Close())
			}
		}
		requirePauses(0, 0, 0)
		b.Succeeded(16 * time.Second)
		requirePauses(0, 2, 4, 8, 16, 16)

		served, _ := connect()
		b.Succeeded(16 * time.Second)
		require.NoError(t, served.Close())
		_, err := b.Dial(t.Context(), func(context.Context) (net.Conn, error) { return nil, net.ErrClosed })
		require.ErrorIs(t, err, net.ErrClosed)
		requirePauses(0, 2)
	})
}
