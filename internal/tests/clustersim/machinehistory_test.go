package clustersim_test

import (
	"os"
	"path/filepath"
	"slices"
	"time"
)

const (
	inheritedBinding = "a binding has passed to another machine"
	startOnFullDisk  = "a new unit starts on a full disk"
	dataLost         = "a unit has lost its data"
)

// leaveData writes a file to a unit's directory, and reports whether an earlier run has done so.
func leaveData(dir string) (found bool, err error) {
	path := filepath.Join(dir, "data")
	if _, err := os.Stat(path); err == nil {
		return true, nil
	}
	return false, os.WriteFile(path, nil, 0o600)
}

// checkMachine checks that a binding stays with one machine and its clones, and keeps its data there.
func (h *unitHistory) checkMachine(r *unitRun) {
	u, m, first := r.unit, r.process.machine, true
	for _, other := range h.runs {
		switch was := other.process.machine; {
		case other.unit.UID != u.UID:
			continue
		case other.unit.Status.Fence != u.Status.Fence:
			if was.name == m.name && was.original != m.original {
				h.sim.count(successorBound, 1)
			}
			continue
		case other.era != r.era: // a restore brings back bindings that had ended
		case was.original != m.original:
			h.sim.failf("%s: %s starts %s after %s", inheritedBinding, r.process.name, describe(u), other.process.name)
		case was == m && !r.foundData:
			h.sim.failf("%s: %s on %s", dataLost, describe(u), r.process.name)
		case was == m && other.process != r.process:
			h.sim.count(dataKept, 1)
		}
		first = false
	}
	// An agent may have accepted an older unit before. The time of creation is rounded down to a second.
	if since := m.fullSince.Load(); first && since != nil && u.CreationTimestamp.After(*since) {
		h.sim.failf("%s: %s on %s", startOnFullDisk, describe(u), r.process.name)
	}
}

func (h *unitHistory) hasStartedUnits(p *agentProcess) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.runs, func(r *unitRun) bool { return r.process == p })
}

func (h *unitHistory) noteFilledDisk(name string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.diskFilledAt[name] = time.Now()
}

func (h *unitHistory) diskFilledSince(name string, t time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.diskFilledAt[name].After(t)
}

// setDrained records whether an agent has a reason to give its units away: it is drained, or leaves.
func (h *unitHistory) setDrained(name string, drained bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.drainedUntil[name] = time.Now()
	if drained {
		h.drainedUntil[name] = time.Now().Add(forever)
	}
}

func (h *unitHistory) drainedSince(name string, t time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.drainedUntil[name].After(t)
}
