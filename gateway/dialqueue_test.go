package gateway

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSlowDialsMultiplyOnlyWhileTheyAreOfUse(t *testing.T) {
	const dials, each = 30, 2 * time.Second
	for name, c := range map[string]struct {
		connected, needed bool
		rounds            time.Duration
	}{
		"long requests": {true, true, 4}, "short requests": {true, false, dials / freeDials}, "failures": {false, true, dials / freeDials},
	} {
		synctest.Test(t, func(t *testing.T) {
			var q dialQueue
			var wg sync.WaitGroup
			start := time.Now()
			for i := range dials {
				if i == freeDials {
					time.Sleep(stalledAfter)
				}
				wg.Go(func() {
					if q.enter(t.Context()) {
						defer q.leave(time.Now(), c.connected, c.needed)
						time.Sleep(each)
					}
				})
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			require.False(t, q.enter(ctx), name)
			wg.Wait()
			require.Equal(t, c.rounds*each, time.Since(start), name)
			require.Zero(t, q.active, name)
		})
	}
}
