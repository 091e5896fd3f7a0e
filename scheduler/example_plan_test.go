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
