package scheduler

// staying returns how many members of u's gang are on each target. With Traits.Gang, it omits those that are stopping: they return to
// the queue, and a member that was placed in reliance on them would hold its target while they find none.
func (s *Scheduler) staying(u *Unit) map[string]int {
	if u.Gang == "" {
		return s.cache.gang(u.gang)
	}
	c := s.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	on := map[string]int{}
	for target := range c.gangs[u.gang] {
		for _, other := range c.targets[target].Units {
			if other.gang == u.gang && !other.stopping() {
				on[target]++
			}
		}
	}
	return on
}
