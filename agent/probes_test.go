package agent_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// checkup is the check of a probe, whose result a test sets. The zero value fails.
type checkup struct {
	well  atomic.Bool
	calls atomic.Int32
}

func (c *checkup) check(context.Context) error {
	if c.calls.Add(1); !c.well.Load() {
		return errors.New("no response")
	}
	return nil
}

func (c *checkup) probe() agent.Probe {
	return agent.Probe{Check: c.check, Period: time.Second, Failures: 3}
}

// runVersion records the start of a run with its spec's Seconds as a version, and its stop with the cause.
func (f *farm) runVersion(ctx context.Context, t *task) error {
	f.record(fmt.Sprint("+v", t.Unit.Spec.Seconds))
	<-ctx.Done()
	for name, cause := range map[string]error{
		"unhealthy": agent.ErrUnhealthy, "timeout": agent.ErrTimedOut, "changed": agent.ErrSpecChanged, "stopped": agent.ErrAgentStopped,
	} {
		if errors.Is(context.Cause(ctx), cause) {
			f.record("-" + name)
		}
	}
	return nil
}

func (f *farm) probedHost(p agent.Probes) {
	f.host("a", withRunner(agent.Runner[*job]{Run: f.runVersion, Probes: func(*task) agent.Probes { return p }}))
}

func (f *farm) requireReason(phase agent.Phase, reason, message string) {
	f.t.Helper()
	s := f.job("j").Status
	require.Equal(f.t, string(phase)+" "+reason, string(s.Phase)+" "+s.Reason, s.Message)
	require.Contains(f.t, s.Message, message)
}

func (f *farm) setVersion(version int) {
	f.t.Helper()
	require.NoError(f.t, f.edit(func(s *jobSpec) { s.Seconds = version }))
}

var (
	restartsAlways = agent.Policy{Restart: agent.Always}
	staysAlways    = agent.Policy{Restart: agent.Always, OnLost: agent.Stay}
)

func TestStartupProbeHoldsBackReadinessAndLiveness(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		var startup, liveness checkup
		f.probedHost(agent.Probes{Startup: agent.Probe{Check: startup.check, Period: time.Second}, Liveness: liveness.probe()})
		f.submit("j", jobSpec{})
		pass(20 * time.Second)
		f.requireState("j", agent.Running, "a")
		require.False(t, f.job("j").Status.Ready)
		require.Zero(t, liveness.calls.Load())

		liveness.well.Store(true)
		startup.well.Store(true)
		pass(2 * time.Second)
		require.True(t, f.job("j").Status.Ready)
		calls := startup.calls.Load()
		pass(time.Minute)
		require.Equal(t, calls, startup.calls.Load())
		require.Positive(t, liveness.calls.Load())
		f.expect("+v0")
	})
}

func TestStartupProbeFailsTheRun(t *testing.T) {
	inFarm(t, func(_ *testing.T, f *farm) {
		f.probedHost(agent.Probes{Startup: new(checkup).probe()})
		f.submit("j", jobSpec{})
		pass(2 * time.Second)
		f.expect("+v0")
		pass(2 * time.Second)
		f.expect("-unhealthy")
		f.requireReason(agent.Failed, "Unhealthy", "the startup probe has not succeeded within 3s: no response")
	})
}

func TestReadinessProbeWorksBothWays(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		var readiness checkup
		f.probedHost(agent.Probes{Readiness: readiness.probe()})
		f.submit("j", jobSpec{})
		require.False(t, f.job("j").Status.Ready)
		for range 2 {
			readiness.well.Store(true)
			pass(time.Second)
			require.True(t, f.job("j").Status.Ready)
			readiness.well.Store(false)
			pass(2 * time.Second)
			require.True(t, f.job("j").Status.Ready, "after two failures")
			pass(time.Second)
			require.False(t, f.job("j").Status.Ready)
		}
		f.expect("+v0")
	})
}

func TestLivenessProbeRestartsAUnitThatHangs(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		var hangs atomic.Bool
		check := func(ctx context.Context) error {
			if hangs.Load() {
				<-ctx.Done()
			}
			return nil
		}
		f.probedHost(agent.Probes{Liveness: agent.Probe{Check: check}})
		f.submit("j", withPolicy(restartsAlways))
		require.True(t, f.job("j").Status.Ready)
		hangs.Store(true)
		pass(44 * time.Second)
		f.expect("+v0")
		pass(2 * time.Second)
		f.expect("-unhealthy", "+v0")
		stop := f.job("j").Status.LastStop()
		require.Equal(t, "Unhealthy: the liveness probe has failed 3 times: no result within 5s", stop.Reason+": "+stop.Message)
	})
}

func TestProbesWorkOffline(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		var readiness, liveness checkup
		liveness.well.Store(true)
		f.probedHost(agent.Probes{Readiness: readiness.probe(), Liveness: liveness.probe()})
		f.submit("j", withPolicy(staysAlways))
		f.setCut(true, "a")
		readiness.well.Store(true) // this cannot be reported, and must not delay the other probe
		liveness.well.Store(false)
		pass(3 * time.Second)
		f.expect("+v0", "-unhealthy")
		liveness.well.Store(true)
		pass(30 * time.Second)
		f.expect("+v0")

		f.setCut(false, "a")
		pass(time.Minute)
		f.expect()
		s := f.job("j").Status
		require.True(t, s.Ready)
		require.EqualValues(t, 2, s.Starts)
		require.Equal(t, "Unhealthy", s.LastStop().Reason)
	})
}

func TestRestartsChoosesTheChangesThatRestart(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		restarts := func(started, changed *job) bool { return changed.Spec.Seconds-started.Spec.Seconds >= 2 }
		f.host("a", withRunner(agent.Runner[*job]{Run: f.runVersion, Restarts: restarts}))
		f.submit("j", jobSpec{})
		f.setVersion(1)
		f.expect("+v0")
		f.setVersion(2) // it is compared with the version that was started
		f.expect("-changed", "+v2")
		j := f.job("j")
		require.Equal(t, j.Generation, j.Status.StartedGeneration)
	})
}

func TestTaskRestart(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a", withRunner(agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
			if t.Unit.Status.Starts < 3 {
				t.Restart("the key has changed")
			}
			return f.runVersion(ctx, t)
		}}))
		f.submit("j", jobSpec{})
		f.expect("+v0", "-changed") // at most once a second
		pass(2 * time.Second)
		f.expect("+v0", "-changed", "+v0")
		f.requireState("j", agent.Running, "a")
		stop := f.job("j").Status.LastStop()
		require.Equal(t, "SpecChanged: the key has changed", stop.Reason+": "+stop.Message)
	})
}

func TestTaskRestartObeysMaxStarts(t *testing.T) {
	inFarm(t, func(_ *testing.T, f *farm) {
		f.host("a", withRunner(agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
			t.Restart("again")
			return f.runVersion(ctx, t)
		}}))
		f.submit("j", withPolicy(agent.Policy{MaxStarts: 1}))
		pass(time.Minute)
		f.expect("+v0", "-changed")
		f.requireState("j", agent.Failed, "a")
	})
}

func TestTimeoutCanBeExtendedAndHoldsOffline(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a", withRunner(agent.Runner[*job]{Run: f.runVersion}))
		f.submit("j", jobSpec{Needs: agent.Needs{Timeout: 10 * time.Second}})
		pass(5 * time.Second)
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Timeout = 20 * time.Second }))
		f.setCut(true, "a")
		pass(13 * time.Second)
		f.expect("+v0")
		pass(time.Second)
		f.expect("-timeout")
		f.setCut(false, "a")
		pass(15 * time.Second)
		f.requireReason(agent.Failed, "TimedOut", "longer than 20s")
	})
}

// downloader prepares a version in 10 s. It fails at once while broken is set.
type downloader struct {
	*farm
	broken atomic.Bool
}

func (d *downloader) runner() agent.Runner[*job] {
	return agent.Runner[*job]{Run: d.runVersion, Prepare: func(ctx context.Context, t *task) error {
		if d.broken.Load() {
			return errors.New("no route")
		}
		select {
		case <-time.After(10 * time.Second):
			d.record(fmt.Sprint("prepared v", t.Unit.Spec.Seconds))
		case <-ctx.Done():
		}
		return ctx.Err()
	}}
}

// startDownloader returns when version 0 of the job j runs.
func (f *farm) startDownloader(p agent.Policy, adjust func(*agent.Runner[*job])) (*downloader, *host) {
	d := &downloader{farm: f}
	r := d.runner()
	if adjust != nil {
		adjust(&r)
	}
	h := f.host("a", withRunner(r))
	f.submit("j", withPolicy(p))
	pass(2 * time.Second)
	f.requireReason(agent.Bound, "Preparing", "preparing")
	pass(9 * time.Second)
	f.expect("prepared v0", "+v0")
	return d, h
}

func TestPrepareRunsBesideThePreviousSpec(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		d, _ := f.startDownloader(restartsAlways, nil)
		f.setVersion(1)
		pass(5 * time.Second)
		f.requireReason(agent.Running, "Preparing", "")
		require.True(t, f.job("j").Status.Ready)
		f.setVersion(2) // cancels the preparation of version 1
		pass(10 * time.Second)
		f.expect("prepared v2", "-changed", "+v2")
		f.requireReason(agent.Running, "", "")

		d.broken.Store(true)
		f.setVersion(3)
		pass(time.Minute)
		f.requireReason(agent.Running, "PrepareFailed", "keeps running with its previous spec: no route")
		f.setVersion(2)
		f.requireReason(agent.Running, "", "")
		f.expect()
		require.True(t, f.job("j").Status.Ready)
		require.EqualValues(t, 2, f.job("j").Status.Starts)
	})
}

func TestStayUnitStartsItsPreparedVersionOffline(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		d, h := f.startDownloader(staysAlways, nil)
		f.setVersion(1)
		f.crash(h)
		d.broken.Store(true)
		f.boot(h.cfg)
		pass(20 * time.Second)
		f.expect("-stopped", "+v0")

		d.broken.Store(false)
		f.setCut(false, "a")
		pass(2 * time.Minute)
		f.expect("prepared v1", "-changed", "+v1")
		f.requireReason(agent.Running, "", "")
		require.True(t, f.job("j").Status.Ready)
	})
}
