package agent_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
)

func TestEachFailureToPrepareIsAStop(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		d := &downloader{farm: f}
		d.broken.Store(true)
		f.host("a", withRunner(d.runner()))
		f.submit("j", withPolicy(restartsAlways))
		for _, delay := range []time.Duration{time.Second, 2 * time.Second, 4 * time.Second} {
			before := f.job("j").Status.LastStop().At
			pass(delay)
			f.requireReason(agent.Bound, "PrepareFailed", "no route")
			require.Equal(t, delay, f.job("j").Status.LastStop().At.Sub(before.Time))
		}

		f.setCut(true, "a")
		d.broken.Store(false)
		pass(25 * time.Second)
		f.expect("prepared v0") // the report does not hold back the preparation
	})
}
