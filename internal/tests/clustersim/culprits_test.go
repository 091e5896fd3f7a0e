package clustersim_test

import (
	"slices"
	"sync"
)

// culprits has the names of what the faults of a seed have broken: sets, units, agents, members, gateways or controllers. A problem
// names its cause if it mentions one of them.
type culprits struct {
	mu    sync.Mutex
	names []string
}

func (c *culprits) add(names ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.names = append(c.names, names...)
}

func (c *culprits) list() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.names)
}
