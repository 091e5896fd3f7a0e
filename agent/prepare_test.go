package agent_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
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

func TestStayUnitStartsOfflineAfterAChangeThatDidNotRestartIt(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		d, h := f.startDownloader(staysAlways, func(r *agent.Runner[*job]) { r.Restarts = func(_, _ *job) bool { return false } })
		f.setVersion(1)
		f.crash(h)
		d.broken.Store(true)
		h = f.boot(h.cfg)
		pass(20 * time.Second)
		f.expect("-stopped", "+v0")

		d.broken.Store(false)
		f.setCut(false, "a")
		pass(time.Minute)
		require.NoError(t, h.stop())
		f.boot(h.cfg)
		pass(20 * time.Second)
		f.expect("-stopped", "prepared v1", "+v1")
	})
}

func TestInvalidProbesDoNotStopThePreviousSpec(t *testing.T) {
	inFarm(t, func(_ *testing.T, f *farm) {
		f.startDownloader(restartsAlways, func(r *agent.Runner[*job]) {
			r.Probes = func(t *task) agent.Probes { return agent.Probes{Liveness: agent.Probe{Failures: t.Unit.Spec.Seconds}} }
		})
		f.setVersion(1)
		pass(9500 * time.Millisecond)
		f.expect("prepared v1")
		f.requireReason(agent.Running, "PrepareFailed", "the liveness probe has settings, but nothing to check")
	})
}

func TestTaskRestartFailsPrepare(t *testing.T) {
	inFarm(t, func(_ *testing.T, f *farm) {
		prepare := func(_ context.Context, t *task) error {
			if t.Unit.Spec.Seconds == 0 {
				return nil
			}
			t.Restart("too early")
			return errors.New("canceled")
		}
		f.host("a", withRunner(agent.Runner[*job]{Run: f.runVersion, Prepare: prepare}))
		f.submit("j", withPolicy(restartsAlways))
		f.setVersion(1)
		f.expect("+v0")
		f.requireReason(agent.Running, "PrepareFailed", "Task.Restart")
	})
}
