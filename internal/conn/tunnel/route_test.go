package tunnel

import (
	"context"
	"net"
	"regexp"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// The earlier searches hang, as they do at a silent member.
func TestALateSearchFindsTheTunnel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const all = 1 + searchDuration/searchInterval
		hub, began, want := &Hub{running: t.Context()}, time.Now(), new(net.TCPConn)
		var searches atomic.Int64
		conn, err := hub.race(t.Context(), Route{ExpectTunnel: true}, func(ctx context.Context) (net.Conn, error) {
			if searches.Add(1) == int64(all) {
				return want, nil
			}
			<-ctx.Done()
			return nil, ctx.Err()
		})
		require.NoError(t, err)
		require.Same(t, want, conn)
		require.Equal(t, searchDuration, time.Since(began))
	})
}

func TestOneGoroutineWaitsToRepeatASearch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub, stacks := &Hub{running: t.Context()}, make([]byte, 1<<20)
		_, err := hub.race(t.Context(), Route{}, func(context.Context) (net.Conn, error) {
			time.Sleep(searchInterval / 2)
			stacks = stacks[:runtime.Stack(stacks, true)]
			return new(net.TCPConn), nil
		})
		require.NoError(t, err)
		attempts := regexp.MustCompile(`created by .*\n.*/hostnet/race\.go:`) // inlining changes the function's name, but not its file
		require.Len(t, attempts.FindAll(stacks, -1), 2, "%s", stacks)
	})
}
