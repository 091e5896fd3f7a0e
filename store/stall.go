package store

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// stalledAfter is how long a leader may be unable to apply a write before it hands over.
	stalledAfter = 10 * time.Second
	// hopelessAfter is how long that may last, through the leader's own fault and without a successor, before the member stops.
	hopelessAfter = time.Minute
)

// stall measures for how long a leader has been offered entries and has applied none. It adds up intervals instead of reading the clock,
// so that neither idle time nor a pause of the process counts.
type stall struct {
	length           time.Duration
	ownFault         time.Duration // the latest part of length, in which it has not waited for its followers or its disk
	offered, applied uint64        // at the last interval
}

// watchProgress is called once in each pollInterval.
func (w *leaderWatchdog) watchProgress() {
	before := w.stall
	w.stall.offered, w.stall.applied = w.intake.offered.Load(), w.machine.index.Load()
	switch {
	case w.raft.State() != raft.Leader, w.stall.applied != before.applied:
		w.stall.length, w.stall.ownFault = 0, 0
	case w.stall.offered != before.offered, w.intake.pending.Load() > 0:
		w.stall.length += pollInterval
		w.stall.ownFault += pollInterval
	}

	// Entries that are not committed wait for the followers, and Config.DiskTimeout decides about the member's disk.
	if w.raft.CommitIndex() < w.raft.LastIndex() || w.monitor.disk.state().slow {
		w.stall.ownFault = 0
	}
	if w.stall.ownFault >= hopelessAfter {
		w.fail(fmt.Errorf("member %q leads, but has been unable to apply a write for %v: restart it", w.self, w.stall.length))
	}
}
