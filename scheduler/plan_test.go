package scheduler_test

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

func gigabytes(n int64) map[string]int64 { return map[string]int64{"GB": n} }

func planWithDisks(t *testing.T, sizes map[string]int64) *scheduler.Plan {
	t.Helper()
	plan, err := scheduler.NewPlan(plugins.Default(), scheduler.PlanConfig{})
	require.NoError(t, err)
	for name, size := range sizes {
		require.NoError(t, plan.SetTarget(scheduler.TargetSpec{Name: name, Resources: gigabytes(size)}))
	}
	return plan
}

// After any history, a plan decides as one does that was loaded in another order, and rejects only what fits nowhere.
func TestPlanMatchesReloadedPlan(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	sizes, units, where := map[string]int64{}, map[string]scheduler.UnitSpec{}, map[string]string{}
	plan := planWithDisks(t, nil)
	var victims, rejections int
	for range 1000 {
		disk, name := fmt.Sprint("Disk ", random.IntN(5)), fmt.Sprint("/Users_", random.IntN(40))
		switch n := random.IntN(20); {
		case n == 0:
			for _, unit := range plan.RemoveTarget(disk) {
				require.Equal(t, units[unit.Name], unit)
				require.Equal(t, disk, where[unit.Name])
				delete(where, unit.Name)
			}
			delete(sizes, disk)
			continue
		case n < 3:
			sizes[disk] = 6 + random.Int64N(2)
			require.NoError(t, plan.SetTarget(scheduler.TargetSpec{Name: disk, Resources: gigabytes(sizes[disk])}))
			continue
		}
		require.Equal(t, where[name] != "", plan.Remove(name))
		delete(where, name)
		size := 1 + random.Int64N(3)
		unit := scheduler.UnitSpec{Name: name, Resources: gigabytes(size), Priority: random.Int32N(2), Group: disk}
		reloaded, free, freeable := planWithDisks(t, sizes), maps.Clone(sizes), maps.Clone(sizes)
		for other, target := range where {
			require.NoError(t, reloaded.Assign(units[other], target))
			free[target] -= units[other].Resources["GB"]
			if units[other].Priority >= unit.Priority {
				freeable[target] -= units[other].Resources["GB"]
			}
		}
		want, _ := reloaded.Place(unit)
		got, err := plan.Place(unit)
		require.Equal(t, want, got)
		if err != nil {
			require.ErrorIs(t, err, scheduler.ErrUnschedulable)
			for _, n := range freeable {
				require.Less(t, n, size)
			}
			rejections++
			continue
		}
		for _, victim := range got.Victims {
			require.Equal(t, got.Target, where[victim])
			require.Less(t, units[victim].Priority, unit.Priority)
			free[got.Target] += units[victim].Resources["GB"]
			delete(where, victim)
			victims++
		}
		require.GreaterOrEqual(t, free[got.Target], size)
		units[name], where[name] = unit, got.Target
	}
	require.Positive(t, victims)
	require.Positive(t, rejections)
}

func TestPlanExplains(t *testing.T) {
	plan := planWithDisks(t, nil)
	fast, core := map[string]string{"Disk type": "very fast"}, map[string]int64{"cpu": 1000}
	for _, target := range []scheduler.TargetSpec{
		{Name: "closed", Labels: fast, Resources: core, Unschedulable: true},
		{Name: "full", Labels: fast, Resources: map[string]int64{"cpu": 999, "pods": 0}},
		{Name: "right", Labels: fast, Resources: core},
		{Name: "slow", Resources: core},
	} {
		require.NoError(t, plan.SetTarget(target))
	}
	why, err := plan.Explain(scheduler.UnitSpec{Name: "/a", Selector: fast, Resources: core})
	require.NoError(t, err)
	require.EqualValues(t, 1000, why.Requests.MilliCPU)
	for _, line := range []string{
		"/a would go to right",
		"closed: target(s) were unschedulable",
		"full: Insufficient cpu, Too many units",
		"slow: target(s) didn't match unit's target affinity/selector",
	} {
		require.Contains(t, why.String(), line)
	}
	require.False(t, plan.Remove("/a"))
}

func TestPlanSpreadsGroups(t *testing.T) {
	plan := planWithDisks(t, map[string]int64{"a": 0, "b": 0, "c": 0, "d": 0})
	for i := range 12 {
		_, err := plan.Place(scheduler.UnitSpec{Name: fmt.Sprint(i), Group: "Web servers"})
		require.NoError(t, err)
	}
	for _, target := range plan.Targets() {
		require.Len(t, target.Units, 3)
	}
}

type stageless struct{}

func (stageless) Name() string { return "Own" }

type withPostBind struct{ oneCopy }

func (withPostBind) PostBind(context.Context, *scheduler.Cycle, *scheduler.Target) {}

// valueStages takes its verdicts and scores from the values of the specs.
type valueStages struct{ stageless }

func (valueStages) PreFilter(c *scheduler.Cycle) *scheduler.Verdict {
	return c.Unit.Value().(*scheduler.Verdict)
}

func (valueStages) Score(_ *scheduler.Cycle, t *scheduler.Target) int64 { return t.Value().(int64) }

func TestPlanRunsOwnStages(t *testing.T) {
	for weight, want := range map[int64]string{1: "large", 100: "small"} {
		plan, err := scheduler.NewPlan(append(plugins.Default(), valueStages{}), scheduler.PlanConfig{Weights: map[string]int64{"Own": weight}})
		require.NoError(t, err)
		require.NoError(t, plan.SetTarget(scheduler.TargetSpec{Name: "large", Resources: gigabytes(9), Value: int64(0)}))
		require.NoError(t, plan.SetTarget(scheduler.TargetSpec{Name: "small", Resources: gigabytes(1), Value: int64(9)}))
		_, err = plan.Place(scheduler.UnitSpec{Name: "a", Value: scheduler.Fail(io.EOF)})
		require.ErrorIs(t, err, io.EOF)
		_, err = plan.Place(scheduler.UnitSpec{Name: "a"})
		require.ErrorContains(t, err, "plugin Own: PreFilter panicked")
		got, err := plan.Place(scheduler.UnitSpec{Name: "a", Resources: gigabytes(1), Value: (*scheduler.Verdict)(nil)})
		require.NoError(t, err)
		require.Equal(t, want, got.Target)
	}
}

func TestPlanRejectsBadInput(t *testing.T) {
	for want, list := range map[string][]scheduler.Plugin{
		"plugins.Default()":    nil,
		"ignore Resources":     {valueStages{}},
		"ignore Selector":      {plugins.Resources{}},
		"ignore Unschedulable": {plugins.Resources{}, plugins.NodeAffinity{}},
		"want one with a name": {nil},
		"Own has no stage":     {stageless{}},
		"implements PostBind":  {withPostBind{}},
		"implements Holder":    {plugins.Quota{}},
	} {
		_, err := scheduler.NewPlan(list, scheduler.PlanConfig{})
		require.ErrorContains(t, err, want)
	}
	plan := planWithDisks(t, map[string]int64{"disk": 1})
	require.NoError(t, plan.Assign(scheduler.UnitSpec{Name: "old", Resources: gigabytes(2)}, "disk"))
	for want, unit := range map[string]scheduler.UnitSpec{
		"needs a name":             {},
		`already on target "disk"`: {Name: "old"},
		`Resources["GB"] = -1`:     {Name: "a", Resources: gigabytes(-1)},
		`"pods" counts`:            {Name: "a", Resources: map[string]int64{"pods": 2}},
		"in a gang":                {Name: "a", Labels: map[string]string{plugins.PodGroupLabel: "g"}},
	} {
		require.ErrorContains(t, plan.Assign(unit, "disk"), want)
		_, err := plan.Place(unit)
		require.ErrorContains(t, err, want)
	}
	require.ErrorContains(t, plan.Assign(scheduler.UnitSpec{Name: "a"}, "tape"), `unknown target "tape"`)
	require.ErrorContains(t, plan.Assign(scheduler.UnitSpec{Name: "a", Resources: gigabytes(math.MaxInt64)}, "disk"), "overflows")
	require.ErrorContains(t, plan.SetTarget(scheduler.TargetSpec{}), "needs a name")
	require.ErrorContains(t, plan.SetTarget(scheduler.TargetSpec{Name: "disk", Resources: gigabytes(-1)}), "0 or more")
	require.EqualValues(t, -1, plan.Targets()[0].Free().Others["GB"])
}

func TestRunWithoutClientSuggestsPlan(t *testing.T) {
	s, err := scheduler.New(nil, []scheduler.Plugin{oneCopy{}}, scheduler.Config{})
	require.NoError(t, err)
	require.ErrorContains(t, s.Run(t.Context()), "NewPlan")
}
