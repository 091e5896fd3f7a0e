package agent_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/scheduler"
)

// approval is a Permit plugin for which each unit waits up to an hour.
type approval struct {
	mu      sync.Mutex
	waiting map[string]*scheduler.Cycle // by the unit's name
	asked   int
	denial  string // once set, it rejects all units
}

func (*approval) Name() string { return "Approval" }

func (a *approval) Permit(_ context.Context, c *scheduler.Cycle, _ *scheduler.Target) (*scheduler.Verdict, time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.waiting[c.Unit.Key().Name] = c
	a.asked++
	if a.denial != "" {
		return scheduler.Reject("%s", a.denial), 0
	}
	return &scheduler.Verdict{Code: scheduler.Wait, Reason: "ticket 7"}, time.Hour
}

func (a *approval) cycle(name string) *scheduler.Cycle {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.waiting[name]
}

func (a *approval) calls() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.asked
}

func (a *approval) allow(c *scheduler.Cycle) bool {
	defer pass(time.Second)
	return c.Allow(a.Name())
}

// withApproval runs a test in a farm with the agent a.
func withApproval(t *testing.T, test func(*testing.T, *farm, *approval, *host)) {
	a := &approval{waiting: map[string]*scheduler.Cycle{}}
	inFarm(t, func(t *testing.T, f *farm) { test(t, f, a, f.host("a")) }, withStage(a))
}

func TestPermitShowsItsWaitAndReleasesAUnit(t *testing.T) {
	withApproval(t, func(t *testing.T, f *farm, a *approval, _ *host) {
		deadline := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
		want := "it waits for plugin Approval to permit it on a, until " + deadline + ": ticket 7"
		f.submit("j", withPolicy(agent.Policy{}))
		pass(30 * time.Second)
		require.Equal(t, want, f.job("j").Status.Message)
		e, err := f.cp.Explain(t.Context(), f.job("j"))
		require.NoError(t, err)
		require.Equal(t, want, e.Message)
		require.Empty(t, e.Chosen)

		require.True(t, a.allow(a.cycle("j")))
		f.requireState("j", agent.Running, "a")
		require.Empty(t, f.job("j").Status.Message)
		require.Equal(t, 1, a.calls(), "the write of the message does not cost the approval")
	})
}

func TestPermitShowsARefusal(t *testing.T) {
	withApproval(t, func(t *testing.T, f *farm, a *approval, _ *host) {
		f.submit("j", withPolicy(agent.Policy{}))
		a.mu.Lock()
		a.denial = "no budget"
		a.mu.Unlock()
		require.True(t, a.cycle("j").Refuse(a.Name(), "no budget"))
		pass(10 * time.Second)
		require.Equal(t, "Approval refused a: no budget", f.job("j").Status.Message)
	})
}

// TestPermitWaitEnds checks that an approval counts only for the attempt that has asked for it, and that the capacity is released.
func TestPermitWaitEnds(t *testing.T) {
	edit := func(change func(*jobSpec)) func(*farm, *host) {
		return func(f *farm, _ *host) { require.NoError(f.t, f.edit(change)) }
	}
	remove := func(f *farm, _ *host) { require.NoError(f.t, f.jobs().Delete(f.t.Context(), "default", "j")) }
	for name, tc := range map[string]struct {
		event       func(*farm, *host)
		next, agent string // the unit that can then be approved, and where it runs
	}{
		"deleted":   {remove, "second", "a"},
		"canceled":  {edit(func(s *jobSpec) { s.Needs.Canceled = true }), "second", "a"},
		"suspended": {edit(func(s *jobSpec) { s.Needs.Suspended = true }), "second", "a"},
		"timed out": {edit(func(s *jobSpec) { s.Needs.WaitTimeout = time.Second }), "second", "a"},
		"edited":    {edit(func(s *jobSpec) { s.Seconds = 100 }), "j", "a"},
		"labeled":   {func(f *farm, _ *host) { require.NoError(f.t, f.labelJob("tier", "gold")) }, "j", "a"},
		"replaced":  {func(f *farm, h *host) { remove(f, h); f.submit("j", jobSpec{}) }, "j", "a"},
		"preempted": {func(f *farm, _ *host) {
			f.submit("urgent", jobSpec{Needs: agent.Needs{Resources: oneGPU, Priority: 2, Preempts: true}})
		}, "urgent", "a"},
		"no answer": {func(*farm, *host) { pass(time.Hour) }, "second", "a"},
		"its agent leaves": {func(f *farm, h *host) {
			require.NoError(f.t, h.stop())
			f.host("b")
		}, "j", "b"},
		"its agent is tainted": {func(f *farm, _ *host) {
			f.changeMachine("a", func(m *machine) { m.Status.Disks = []string{"repair"} })
			f.host("b")
		}, "j", "b"},
		"the server restarts": {func(f *farm, _ *host) { f.stop(); f.start() }, "j", "a"},
	} {
		t.Run(name, func(t *testing.T) {
			withApproval(t, func(t *testing.T, f *farm, a *approval, h *host) {
				f.submit("j", jobSpec{Needs: agent.Needs{Resources: oneGPU, Priority: 1}})
				f.submit("second", withPolicy(agent.Policy{}))
				pass(10 * time.Second)
				first := a.cycle("j")
				require.Nil(t, a.cycle("second"), "a waiting unit holds its capacity")

				tc.event(f, h)
				pass(30 * time.Second)
				require.False(t, a.allow(first))
				f.expect()
				require.NotNil(t, a.cycle(tc.next))
				require.True(t, a.allow(a.cycle(tc.next)))
				f.expect("+" + tc.next + "@" + tc.agent)
			})
		})
	}
}

func TestPermitKeepsAGangTogether(t *testing.T) {
	withApproval(t, func(t *testing.T, f *farm, a *approval, _ *host) {
		member := jobSpec{Needs: agent.Needs{Gang: "pair", GangSize: 2}}
		f.submit("j", member)
		f.submit("peer", member)
		require.NoError(t, f.edit(func(s *jobSpec) { s.Seconds = 1000 }))
		pass(30 * time.Second)
		require.True(t, a.allow(a.cycle("j")))
		pass(2 * time.Minute)
		f.expect()
		require.True(t, a.allow(a.cycle("peer")))
		require.ElementsMatch(t, []string{"+j@a", "+peer@a"}, f.takeHistory())
	})
}
