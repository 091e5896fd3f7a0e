package plane

import (
	"slices"
	"sync"

	"github.com/keelson-dev/keelson/apiserver/wire"
)

// delegates are the API groups that are served without a kind: those that the control plane computes, and aggregated ones.
type delegates struct {
	mu              sync.Mutex
	own, aggregated []wire.Delegate
}

// addDelegate serves an API group that the control plane computes.
func (c *Core) addDelegate(d wire.Delegate) {
	c.delegates.mu.Lock()
	defer c.delegates.mu.Unlock()
	c.delegates.own = append(c.delegates.own, d)
	c.publishDelegates()
}

// SetDelegates is Server.SetDelegates for aggregated API servers. It keeps those of addDelegate, unless they are for the same version.
func (c *Core) SetDelegates(all []wire.Delegate) {
	c.delegates.mu.Lock()
	defer c.delegates.mu.Unlock()
	c.delegates.aggregated = all
	c.publishDelegates()
}

func (c *Core) publishDelegates() {
	all := slices.Clone(c.delegates.aggregated)
	for _, d := range c.delegates.own {
		if !slices.ContainsFunc(all, func(other wire.Delegate) bool { return other.GroupVersion == d.GroupVersion }) {
			all = append(all, d)
		}
	}
	c.Server.SetDelegates(all)
}
