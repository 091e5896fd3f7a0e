package store

import (
	"errors"
	"sync/atomic"
)

var errTransferring = errors.New("leadership is being transferred")

// intake is the way of entries into a leader's Raft. A transfer of leadership closes it, and the watchdog reads its counts.
type intake struct {
	closed  atomic.Bool
	offered atomic.Uint64 // entries so far, including those that were turned away
	pending atomic.Int64  // those that Raft has not answered yet
}

// pass runs submit, which gives Raft an entry and waits for it. An entry is counted before it is admitted, so once a closed intake has
// none pending, the log does not grow.
func (in *intake) pass(submit func() error) error {
	in.offered.Add(1)
	in.pending.Add(1)
	defer in.pending.Add(-1)
	if in.closed.Load() {
		return errTransferring
	}
	return submit()
}
