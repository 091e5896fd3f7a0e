package clustersim_test

import (
	"context"
	"slices"
	"time"
)

const (
	// reconnectBound is how long a machine may still count as lost after its fault has ended.
	reconnectBound = 10 * time.Second
	lossInterval   = 250 * time.Millisecond
)

// agentState is the latest process of a machine.
type agentState struct {
	*agentProcess
	absent time.Duration // what is left of reconnectBound
}

func (h *dataHistory) agentStarts(p *agentProcess) {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.agents[p.machine] == nil {
		h.agents[p.machine] = &agentState{}
	}
	h.agents[p.machine].agentProcess = p
}

// memberLosesPower counts all agents as absent. One that uses or tries that member waits for it, which can take longer than the timeout.
func (h *dataHistory) memberLosesPower() {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, a := range h.agents {
		a.absent = reconnectBound
	}
}

// agentIsDeleted counts an agent as absent at once. Its process runs until its units have stopped.
func (h *dataHistory) agentIsDeleted(m *machine) {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if a := h.agents[m]; a != nil {
		a.absent = reconnectBound
	}
}

// measureLosses adds up for how long each directory is lost, until ctx is canceled. If in doubt, it counts the time.
func (h *dataHistory) measureLosses(ctx context.Context) {
	for ; ctx.Err() == nil; sleep(ctx, lossInterval) {
		h.locked(h.measure)
	}
}

func (h *dataHistory) measure() {
	f, members, heard := h.fleet, 0, false
	for i := range f.servers {
		if f.servers[i].running.Load() != nil {
			members++
		}
	}
	for m, a := range h.agents {
		runs := !a.crashed.Load() && !a.exited()
		cut := slices.ContainsFunc(memberHosts, func(host string) bool { return !f.net.passes(m.host, host) || !f.net.passes(host, m.host) })
		// A member also hears an agent that does not get the response.
		heard = heard || (runs && slices.ContainsFunc(memberHosts, func(host string) bool { return f.net.passes(m.host, host) }))
		unreachable := !runs || a.ctx.Err() != nil || cut
		if unreachable || h.hasLostName(a.agentProcess) {
			a.absent = reconnectBound
		}
	}
	if members == 0 || !heard { // one member is a quorum after a restore
		return
	}
	for _, d := range h.dirs {
		absent := h.agents[d.machine].absent > 0
		if d.lostFor += lossInterval; !absent {
			d.lostFor = 0
		}
		d.lost = d.lost || d.lostFor >= giveUpAfter
		d.forgotten = d.forgotten || (absent && d.unrecorded && h.unsettled > 0)
	}
	h.unsettled -= lossInterval
	for _, a := range h.agents {
		a.absent -= lossInterval
	}
}

// hasLostName reports whether a later machine has joined under the name of a process, which may run for a while before it learns of that.
func (h *dataHistory) hasLostName(p *agentProcess) bool {
	for _, other := range h.agents {
		laterNamesake := other.agent == p.agent && other.began.After(p.began)
		crashedWithName := other.crashed.Load() && other.began.After(h.restoredAt)
		keepsName := !other.exited() || crashedWithName
		if laterNamesake && other.joined.Load() && keepsName {
			return true
		}
	}
	return false
}
