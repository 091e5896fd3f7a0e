package scheduler

import (
	"maps"

	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/workload/placement"
)

// absentUnits holds the unbound units whose data is on a target. The sums are part of each target's state, so the cost of a plugin that
// reads them does not depend on the number of such units.
type absentUnits struct {
	byKey    map[unitKey]placement.Data
	byTarget map[string]placement.Demand
}

// noteData records where the data of an unbound unit is. u is nil for a unit that is gone.
func (c *cache) noteData(key unitKey, u *Unit) {
	var now placement.Data
	if u != nil && u.target() == "" && !u.finished() {
		now = private.Of(u).Data
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.absent.byKey[key]
	if before.Target == now.Target && (now.Target == "" || maps.Equal(before.Resources, now.Resources)) {
		return
	}
	delete(c.absent.byKey, key)
	if now.Target != "" {
		c.absent.byKey[key] = now
	}
	c.countAbsent(before, -1)
	c.countAbsent(now, 1)
}

func (c *cache) countAbsent(data placement.Data, by int64) {
	if data.Target == "" {
		return
	}
	sum := c.absent.byTarget[data.Target].Clone()
	sum.Add(data.Resources, by)
	c.absent.byTarget[data.Target] = sum
	if sum.Units == 0 {
		delete(c.absent.byTarget, data.Target)
	}
	c.touch(data.Target)
}
