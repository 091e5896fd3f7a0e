package agent_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// resultHost runs jobs that leave a result in their status.
func (f *farm) resultHost(name string) *host {
	return f.host(name, withRunner(agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
		err := t.UpdateStatus(ctx, func(j *job) { j.Status.Port = 42 })
		return errors.Join(err, f.runJob(ctx, t))
	}}))
}

func TestARestoreAdoptsTheResultOfAJob(t *testing.T) {
	testenv.Long(t)
	once := jobSpec{Seconds: 5, Needs: agent.Needs{Policy: agent.Policy{MaxStarts: 1}}}
	retried := jobSpec{Seconds: 1, Fails: true, Needs: agent.Needs{Retry: agent.Retry{Limit: 1, Backoff: time.Second}}}
	finish := func(f *farm, _ *host, restore func()) {
		pass(20 * time.Second)
		restore()
	}
	for name, c := range map[string]struct {
		spec   jobSpec
		starts int32
		after  func(f *farm, a *host, restore func())
	}{
		"it has succeeded":      {once, 1, finish},
		"it is Exclusive":       {jobSpec{Seconds: 5, Needs: agent.Needs{Policy: agent.Policy{OnLost: agent.Exclusive}}}, 1, finish},
		"its retries are over":  {retried, 2, finish},
		"it ends after restore": {jobSpec{Seconds: 25}, 1, func(_ *farm, _ *host, restore func()) { restore() }},
		"it was deleted": {once, 1, func(f *farm, _ *host, restore func()) {
			pass(20 * time.Second)
			f.deleteWithData("j")
			restore()
		}},
		"its machine is off": {once, 1, func(f *farm, a *host, restore func()) {
			pass(20 * time.Second)
			f.crash(a)
			restore()
			f.resultHost("b")
			pass(4 * timeout)
			f.setCut(false, "a")
			f.boot(a.cfg)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				a := f.resultHost("a")
				f.closeToData("a", true)
				f.submit("j", c.spec)
				restore := f.backupForData()
				f.closeToData("a", false)
				c.after(f, a, restore)
				f.closeToData("a", false)
				pass(3 * timeout)

				require.Len(t, f.takeHistory(), 2*int(c.starts))
				f.requireState("j", map[bool]agent.Phase{false: agent.Succeeded, true: agent.Failed}[c.spec.Fails], "a")
				require.Equal(t, c.starts, f.job("j").Status.Starts)
				require.Equal(t, 42, f.job("j").Status.Port)
			})
		})
	}
}

func TestARestoreKeepsTheRetryOfAJob(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.closeToData("a", true)
		f.submit("j", jobSpec{Seconds: 1, Fails: true, Needs: agent.Needs{Retry: agent.Retry{Limit: 1, Backoff: time.Hour}}})
		restore := f.backupForData()
		f.closeToData("a", false)
		pass(5 * time.Second)
		restore()
		pass(2 * timeout)
		f.requireState("j", agent.Waiting, "")
	})
}

func TestARestoreRepeatsNoIndexOfAnArray(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.changeCrew(func(s *agent.SetSpec[jobSpec]) {
			s.Completions, s.Replicas, s.Template.Spec = new(int32(6)), new(int32(1)), jobSpec{Seconds: 15}
		})
		restore := f.backupForData()
		pass(45 * time.Second)
		restore()
		pass(4 * timeout)

		require.Len(t, f.takeHistory(), 2*6)
		set, err := client.For(f.cp.Client(), groupSets).Get(t.Context(), "default", "crew")
		require.NoError(t, err)
		require.EqualValues(t, 6, set.Status.Array.Succeeded)
	}, withGroupSets)
}
