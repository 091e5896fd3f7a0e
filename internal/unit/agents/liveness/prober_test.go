package liveness

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

func TestProber(t *testing.T) {
	const timeout, never = 40 * time.Second, time.Hour
	for name, c := range map[string]struct {
		response, heartbeat time.Duration // after the probe has begun
		silent              []bool        // when Probe returns, and 9 s later
		changes             int32
	}{
		"it responds":        {response: probePatience - time.Millisecond, heartbeat: never, silent: []bool{false, false}},
		"it has a slow link": {response: probePatience + time.Millisecond, heartbeat: never, silent: []bool{true, false}, changes: 1},
		"it has no tunnel":   {response: never, heartbeat: 5 * time.Second, silent: []bool{true, false}, changes: 1},
		"it is cut off":      {response: never, heartbeat: -time.Millisecond, silent: []bool{true, true}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				p := &Prober{timeout: timeout, begun: make(chan *probe), probes: map[string]*probe{}}
				p.untilLate = func(context.Context, string) time.Duration {
					if age := time.Since(began) - c.heartbeat; age >= 0 {
						return max(0, timeout/3-age)
					}
					return 0
				}
				ctx, cancel := context.WithCancel(t.Context())
				var running sync.WaitGroup
				defer running.Wait()
				defer cancel()
				running.Go(func() { _ = p.Run(ctx) }) // it returns nil

				var changes atomic.Int32
				pings := map[string]Ping{"a": func(ctx context.Context) bool { return rungroup.Sleep(ctx, c.response) }}
				probe := func() bool {
					p.Probe(ctx, pings, func(string) { changes.Add(1) })
					return p.Silent("a")
				}
				require.Equal(t, c.silent[0], probe())
				time.Sleep(9 * time.Second)
				require.Equal(t, c.silent[1], probe(), "a sign of life that took long stays valid")
				require.Equal(t, c.changes, changes.Load())

				time.Sleep(3 * timeout)
				require.False(t, p.Silent("a"))
				require.Equal(t, c.silent[0], probe(), "it is probed again")
			})
		})
	}
}
