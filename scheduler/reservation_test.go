package scheduler_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// Two large units or gangs wait while one small unit after another ends and is replaced.
func TestLargeUnitsReserveCapacity(t *testing.T) {
	for _, test := range []struct {
		name    string
		members int
		after   time.Duration
	}{{"never", 1, 0}, {"unit", 1, time.Minute}, {"gang", 2, time.Minute}} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newPool(t)
				p.reserveAfter = test.after
				for _, name := range []string{"r", "s"}[:test.members] {
					p.addRunner(name, runnerSpec{Slots: 3})
					for range 3 {
						p.add(buildSpec{Slots: 1, Runner: name})
					}
				}
				p.add(buildSpec{Slots: 4}) // it can never fit, so it must not reserve
				first, second := p.addGang(test.members, buildSpec{Slots: 3}), p.addGang(test.members, buildSpec{Slots: 3})
				p.start()
				replace := func(n int) {
					for range n {
						p.end(p.running()[0])
						p.add(buildSpec{Slots: 1})
						time.Sleep(time.Second)
					}
				}
				replace(3 * test.members)
				require.Len(t, p.running(), 3*test.members, "nothing is reserved yet")
				time.Sleep(time.Minute)
				replace(3 * test.members)
				if test.after == 0 {
					require.NotContains(t, p.running(), first[0])
					return
				}
				require.Equal(t, first, p.running())
				for _, name := range first {
					p.end(name)
					synctest.Wait()
				}
				require.Equal(t, second, p.running())
			})
		})
	}
}

func TestReservationYieldsToPriorityAndEndsWithItsUnit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t)
		p.reserveAfter = time.Minute
		p.addRunner("r", runnerSpec{Slots: 3})
		long, large := p.add(buildSpec{Slots: 1, Runner: "r"}), p.add(buildSpec{Slots: 3})
		time.Sleep(time.Minute)
		small := p.add(buildSpec{Slots: 1})
		p.start()
		require.Equal(t, []string{long}, p.running())
		why, err := p.scheduler.Explain(controllertest.Get(p.cp, p.builds, "default", large))
		require.NoError(t, err)
		require.Contains(t, why.Message, "capacity is reserved on runner r.")
		require.Contains(t, eventMessages(p.cp), why.Message)
		require.Empty(t, why.ReservedFor)
		require.Contains(t, p.explain(small).String(), "what it needs is reserved for default/"+large)
		require.Empty(t, p.explain(p.add(buildSpec{Slots: 4})).ReservedFor, "it would not fit anyway")

		important := p.add(buildSpec{Slots: 1, Priority: 1})
		require.Equal(t, []string{long, important}, p.running())
		p.end(large)
		require.Equal(t, []string{long, small, important}, p.running())
	})
}

func TestExplainShowsWhatAGangHasReserved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t)
		p.reserveAfter = time.Minute
		for name, used := range map[string]int64{"a": 3, "b": 3, "c": 2} {
			p.addRunner(name, runnerSpec{Slots: 4})
			p.add(buildSpec{Slots: used, Runner: name})
		}
		large := p.addGang(2, buildSpec{Slots: 2})
		time.Sleep(time.Minute)
		small := p.addGang(2, buildSpec{Slots: 1})
		p.start()
		require.Len(t, p.running(), 3)

		require.Equal(t, "c", p.explain(large[0]).Nominated)
		require.Empty(t, p.explain(large[1]).ReservedFor, "its own gang is not in its way")
		require.Contains(t, []string{"a", "b"}, p.explain(large[1]).Nominated)
		require.Equal(t, []string{"default/" + large[0], "default/" + large[1]}, p.explain(small[0]).ReservedFor)
		require.Empty(t, p.explain(p.add(buildSpec{Slots: 1, Gang: "incomplete/2"})).ReservedFor, "it would wait anyway")
	})
}

func TestExplainShowsAReservationThatLeavesRoomForOneMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t)
		p.reserveAfter = time.Minute
		p.addRunner("r", runnerSpec{Slots: 5})
		p.addRunner("full", runnerSpec{Slots: 3})
		p.add(buildSpec{Slots: 3, Runner: "full"})
		large := p.addGang(2, buildSpec{Slots: 3})
		time.Sleep(time.Minute)
		small := p.addGang(2, buildSpec{Slots: 2})
		p.start()
		require.Equal(t, []string{"default/" + large[0]}, p.explain(small[0]).ReservedFor)
	})
}

func (p *pool) explain(name string) *scheduler.Explanation {
	synctest.Wait()
	why, err := p.scheduler.Explain(controllertest.Get(p.cp, p.builds, "default", name))
	require.NoError(p.t, err)
	return why
}

func TestHeldUnitsReserveQuota(t *testing.T) {
	for _, members := range []int{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			p := newPool(t)
			p.reserveAfter = time.Minute
			p.addRunner("r", runnerSpec{Slots: 9})
			p.addFor("default", 4, buildSpec{Slots: 1, Runner: "r"})
			size := int64(4 / members)
			p.addGang(members, buildSpec{Slots: size + 1})            // exceeds the whole quota
			p.addGang(members, buildSpec{Slots: size, Zone: "other"}) // fits no runner
			first, second := p.addGang(members, buildSpec{Slots: size}), p.addGang(members, buildSpec{Slots: size})
			p.addFor("default", 4, buildSpec{Slots: 1})
			small := p.add(buildSpec{Slots: 1, Priority: -1})
			p.start(plugins.Quota{"default": slotQuota(4)})
			p.end(p.running()[0])
			require.Len(t, p.running(), 4, "nothing is reserved yet")
			time.Sleep(time.Minute)
			p.end(p.running()[0])
			require.Len(t, p.running(), 3)
			require.Contains(t, p.explain(small).ReservedFor, "default/"+first[0])
			important := p.add(buildSpec{Slots: 1, Priority: 1})
			require.Contains(t, p.running(), important)
			require.Empty(t, p.explain(small).ReservedFor, "the quota is used up anyway")
			for _, want := range [][]string{first, second} {
				for _, name := range p.running() {
					p.end(name)
					synctest.Wait()
				}
				require.Equal(t, want, p.running())
			}
			for _, name := range second {
				p.end(name)
			}
			require.Len(t, p.running(), 4)
		})
	}
}

func TestReservedQuotaIsReleased(t *testing.T) {
	for name, change := range map[string]func(*build){
		"deleted":        nil,
		"too large":      func(b *build) { b.Spec.Slots = 4 },
		"fits nowhere":   func(b *build) { b.Spec.Zone = "other" },
		"less important": func(b *build) { b.Spec.Priority = -1 },
		"lacks its gang": func(b *build) { b.Spec.Gang = "g/2" },
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newPool(t)
			p.reserveAfter = time.Minute
			p.addRunner("r", runnerSpec{Slots: 9})
			long, large := p.add(buildSpec{Slots: 1, Runner: "r"}), p.add(buildSpec{Slots: 3})
			time.Sleep(time.Minute)
			small := p.add(buildSpec{Slots: 1})
			p.start(plugins.Quota{"default": slotQuota(3)})
			require.Equal(t, []string{long}, p.running(), name)
			if change == nil {
				p.end(large)
			} else {
				controllertest.Mutate(p.cp, p.builds, "default", large, change)
			}
			require.Equal(t, []string{long, small}, p.running(), name)
		})
	}
}

// Two runners have a unit that never ends, and the fewest units. Small units end far less often than ReserveAfter.
func TestReservationLeavesStalledTargets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t)
		p.reserveAfter = time.Minute
		runners := []string{"a", "b", "c"}
		for _, name := range runners {
			p.addRunner(name, runnerSpec{Slots: 4})
		}
		p.add(buildSpec{Slots: 3, Runner: "a"})
		p.add(buildSpec{Slots: 3, Runner: "b"})
		p.addFor("default", 6, buildSpec{Slots: 1})
		large := p.add(buildSpec{Slots: 4})
		p.start()
		for step := 0; p.explain(large).Bound == ""; step++ {
			require.Less(t, step, 60, "the large unit starves")
			time.Sleep(2 * time.Minute)
			for _, b := range controllertest.List(p.cp, p.builds, "default") {
				if b.Spec.Slots == 1 && b.Spec.Runner == runners[step%3] {
					p.add(buildSpec{Slots: 1})
					p.end(b.Name)
					break
				}
			}
		}
	})
}

// rejectsLarge is a FilterAll, as an extender is, that accepts only units of one slot.
type rejectsLarge struct{}

func (rejectsLarge) Name() string { return "rejectsLarge" }

func (rejectsLarge) FilterAll(c *scheduler.Cycle, feasible []*scheduler.Target) (map[string]*scheduler.Verdict, *scheduler.Verdict) {
	rejected := map[string]*scheduler.Verdict{}
	for _, t := range feasible {
		if c.Unit.Object.(*build).Spec.Slots > 1 {
			rejected[t.Name] = scheduler.Reject("too large")
		}
	}
	return rejected, nil
}

func TestUnitThatFilterAllRejectsReservesNothing(t *testing.T) {
	for name, limits := range map[string]struct{ slots, quota int64 }{"capacity": {3, 9}, "quota": {9, 3}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newPool(t)
				p.reserveAfter = time.Minute
				p.addRunner("r", runnerSpec{Slots: limits.slots})
				first := p.add(buildSpec{Slots: 1, Runner: "r"})
				p.add(buildSpec{Slots: 3})
				time.Sleep(time.Minute)
				small := p.add(buildSpec{Slots: 1})
				p.start(plugins.Quota{"default": slotQuota(limits.quota)}, rejectsLarge{})
				synctest.Wait()
				p.end(first)
				time.Sleep(10 * time.Minute)
				require.Equal(t, []string{small}, p.running())
			})
		})
	}
}
