package scheduler_test

import (
	"errors"
	"fmt"
	"log"

	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// oneCopy keeps the copies of a table on different disks.
type oneCopy struct{}

func (oneCopy) Name() string { return "OneCopy" }

func (oneCopy) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	for _, other := range t.Units {
		if other.Value() == c.Unit.Value() {
			return scheduler.Reject("has a copy")
		}
	}
	return nil
}

func shard(table string, n int) scheduler.UnitSpec {
	return scheduler.UnitSpec{Name: fmt.Sprint(table, "#", n), Resources: map[string]int64{"GB": 40}, Value: table}
}

// This example places the copies of a table on disks, of which one has a copy already.
func ExamplePlan() {
	plan, err := scheduler.NewPlan(append(plugins.Default(), oneCopy{}), scheduler.PlanConfig{})
	if err != nil {
		log.Fatal(err)
	}
	err = errors.Join(
		plan.SetTarget(scheduler.TargetSpec{Name: "/dev/sda", Resources: map[string]int64{"GB": 500}}),
		plan.SetTarget(scheduler.TargetSpec{Name: "/dev/sdb", Resources: map[string]int64{"GB": 100}}),
		plan.Assign(shard("Users_2024", 1), "/dev/sda"),
	)
	if err != nil {
		log.Fatal(err)
	}
	placement, err := plan.Place(shard("Users_2024", 2))
	fmt.Println(placement.Target, err)

	_, err = plan.Place(shard("Users_2024", 3))
	fmt.Println(errors.Is(err, scheduler.ErrUnschedulable))
	// Output:
	// /dev/sdb <nil>
	// true
}

// cheapBatch sends batch work to the machine with the lowest price.
type cheapBatch struct{}

type machinePrice struct{ centsPerHour int64 }

func (cheapBatch) Name() string { return "CheapBatch" }

func (cheapBatch) Score(c *scheduler.Cycle, t *scheduler.Target) int64 {
	if c.Unit.Pod.Labels["class"] != "batch" {
		return 0
	}
	return max(0, scheduler.MaxScore-t.Value().(machinePrice).centsPerHour)
}

// Explain shows where a unit would go, and why.
func ExamplePlan_Explain() {
	cfg := scheduler.PlanConfig{Weights: map[string]int64{"CheapBatch": 10}}
	plan, err := scheduler.NewPlan(append(plugins.Default(), cheapBatch{}), cfg)
	if err != nil {
		log.Fatal(err)
	}
	europe := map[string]string{"region": "eu"}
	err = errors.Join(
		plan.SetTarget(scheduler.TargetSpec{Name: "berlin", Labels: europe, Value: machinePrice{40}}),
		plan.SetTarget(scheduler.TargetSpec{Name: "dublin", Labels: europe, Value: machinePrice{25}}),
		plan.SetTarget(scheduler.TargetSpec{Name: "oslo", Labels: europe, Value: machinePrice{10}, Unschedulable: true}),
		plan.SetTarget(scheduler.TargetSpec{Name: "tokyo", Value: machinePrice{10}}),
	)
	if err != nil {
		log.Fatal(err)
	}
	why, err := plan.Explain(scheduler.UnitSpec{Name: "report", Selector: europe, Labels: map[string]string{"class": "batch"}})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("chosen:", why.Chosen)
	for _, t := range why.Targets {
		if t.Fits {
			fmt.Println(t.Target, "scores", t.Scores["CheapBatch"])
		} else {
			fmt.Println(t.Target, "is rejected by", t.Reasons[0].Plugin)
		}
	}
	// Unordered output:
	// chosen: dublin
	// berlin scores 60
	// dublin scores 75
	// oslo is rejected by NodeUnschedulable
	// tokyo is rejected by NodeAffinity
}

// The units of a failed machine are placed again, and preempt less important ones.
func ExamplePlan_RemoveTarget() {
	plan, err := scheduler.NewPlan(plugins.Default(), scheduler.PlanConfig{})
	if err != nil {
		log.Fatal(err)
	}
	gpu := map[string]int64{"gpu": 1}
	err = errors.Join(
		plan.SetTarget(scheduler.TargetSpec{Name: "a", Resources: gpu}),
		plan.SetTarget(scheduler.TargetSpec{Name: "b", Resources: gpu}),
		plan.Assign(scheduler.UnitSpec{Name: "chat-1", Group: "chat", Priority: 10, Resources: gpu}, "a"),
		plan.Assign(scheduler.UnitSpec{Name: "training", Resources: gpu}, "b"),
	)
	if err != nil {
		log.Fatal(err)
	}
	for _, unit := range plan.RemoveTarget("a") {
		placement, err := plan.Place(unit)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(unit.Name, "moves to", placement.Target, "and preempts", placement.Victims)
	}

	plan.Remove("chat-1") // it has exited
	for _, t := range plan.Targets() {
		fmt.Println(t.Name, "has", len(t.Units), "units")
	}
	// Output:
	// chat-1 moves to b and preempts [training]
	// b has 0 units
}
