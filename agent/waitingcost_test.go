package agent_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/scheduler"
)

// countingPlugin counts its calls, and holds all units while it is closed.
type countingPlugin struct {
	holds   atomic.Int64
	closed  atomic.Bool
	changed func()
}

func (*countingPlugin) Name() string { return "Counting" }
func (*countingPlugin) Group(*scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{}, true
}
func (p *countingPlugin) Inform(_ *controller.Manager, changed func()) { p.changed = changed }

func (p *countingPlugin) Hold(*scheduler.Unit, scheduler.Resources) *scheduler.Verdict {
	if p.holds.Add(1); p.closed.Load() {
		return scheduler.Reject("the quota is closed")
	}
	return nil
}

func TestAQueueAtRestIsNotPolled(t *testing.T) {
	plugin := &countingPlugin{}
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("running", withPolicy(agent.Policy{}))
		f.submit("next", withPolicy(agent.Policy{}))
		f.submit("large", jobSpec{Needs: agent.Needs{Resources: agent.Resources{"gpu": 2}}})
		pass(time.Minute)
		require.Equal(t, "Unschedulable", f.job("large").Status.Reason)

		plugin.holds.Store(0)
		pass(3 * time.Minute) // until shortly before the scheduler tries all units again
		require.Zero(t, plugin.holds.Load())
	}, withStage(plugin))
}

func TestObstaclesFollowChangesAfterARest(t *testing.T) {
	plugin := &countingPlugin{}
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("running", withPolicy(agent.Policy{}))
		f.submit("j", jobSpec{Needs: agent.Needs{Resources: agent.Resources{"gpu": 2}}})
		resize := func(gpus int64) func() {
			return func() { f.changeMachine("a", func(m *machine) { m.Status.GPUs = gpus }) }
		}
		setClosed := func(closed bool) func() {
			return func() {
				plugin.closed.Store(closed)
				plugin.changed()
			}
		}
		joinGang := func() {
			require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Gang, s.Needs.GangSize = "pair", 2 }))
		}
		addMember := func() { f.submit("member", jobSpec{Needs: agent.Needs{Gang: "pair", GangSize: 2}}) }

		for i, step := range []struct {
			change func()
			want   string
		}{
			{change: resize(2), want: "^$"},
			{change: resize(1), want: "Insufficient gpu"},
			{change: setClosed(true), want: "the quota is closed"},
			{change: setClosed(false), want: "Insufficient gpu"},
			{change: resize(2), want: "^$"},
			{change: joinGang, want: "needs 2 at once, and has fewer"},
			{change: addMember, want: "^$"},
		} {
			pass(130 * time.Second)
			step.change()
			pass(time.Minute)
			require.Regexp(t, step.want, f.job("j").Status.Message, "step %d", i)
		}

		plugin.closed.Store(true)
		pass(6 * time.Minute)
		require.Contains(t, f.job("j").Status.Message, "the quota is closed", "a change without an event shows after the periodic attempt")
	}, withStage(plugin))
}

// refusingFilter counts its calls, and rejects every agent.
type refusingFilter struct{ calls atomic.Int64 }

func (*refusingFilter) Name() string { return "Refusing" }
func (*refusingFilter) Group(*scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{}, true
}

func (p *refusingFilter) Filter(*scheduler.Cycle, *scheduler.Target) *scheduler.Verdict {
	p.calls.Add(1)
	return scheduler.RejectForGood("node(s) were refused")
}

func TestWaitingUnitsOfOneShapeShareTheirObstacle(t *testing.T) {
	const units = 20
	plugin := &refusingFilter{}
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		for i := range units {
			f.submit(fmt.Sprint("j", i), jobSpec{})
		}
		f.submit("large", jobSpec{Needs: agent.Needs{Resources: agent.Resources{"gpu": 2}}})
		pass(2 * time.Minute)

		plugin.calls.Store(0)
		f.host("b")
		pass(time.Minute)
		require.Less(t, plugin.calls.Load(), int64(units))
		require.Contains(t, f.job("j7").Status.Message, "were refused")
		require.Contains(t, f.job("large").Status.Message, "Insufficient gpu")
	}, withStage(plugin))
}
