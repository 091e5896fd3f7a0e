package agents

import (
	"hash/crc32"
	"sync/atomic"

	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// states caches the states last decoded from Leases, since each step of a unit needs its agent's state.
type states [256]atomic.Pointer[leaseState]

type leaseState struct {
	lease *coordinationv1.Lease
	state agentapi.State
}

// of is agentapi.StateOf for a Lease from a cache, which never changes. The result is read-only.
func (s *states) of(lease *coordinationv1.Lease) agentapi.State {
	if lease == nil {
		return agentapi.State{}
	}
	slot := &s[crc32.ChecksumIEEE([]byte(lease.Name))%uint32(len(s))]
	known := slot.Load()
	if known == nil || known.lease != lease {
		known = &leaseState{lease, agentapi.StateOf(lease)}
		slot.Store(known)
	}
	return known.state
}
