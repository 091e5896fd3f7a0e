package store

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/keelson-dev/keelson/store/internal/mvcc"
)

// moment is how long the bugs last that need somebody to come in between.
const moment = 20 * time.Millisecond

// linger waits a moment for a bug.
func linger(wanted bool) bool {
	if wanted {
		time.Sleep(moment)
	}
	return wanted
}

// dawdle takes up to two moments, so that members are at different places.
func dawdle() { time.Sleep(rand.N(2 * moment)) }

// confirmSomehow stands for confirm.
func (m *member) confirmSomehow(ctx context.Context, term uint64, asker raft.ServerID, known uint64) error {
	switch {
	case bug("VerifyLeader for reads"):
		return m.raft.VerifyLeader().Error()
	case bug("reads without a round"):
		return nil
	}
	return m.confirm(ctx, term, asker, known)
}

// spoil makes a watcher's batch wrong.
func (w *Watcher) spoil(batch WatchBatch) WatchBatch {
	switch {
	case bug("bookmark ahead of events"):
		batch.Revision++
	case bug("watch splits a transaction") && len(batch.Events)+len(w.rest) > 0:
		return w.split(batch)
	}
	return batch
}

// split gives out the first event of a batch and keeps the rest for the next.
func (w *Watcher) split(batch WatchBatch) WatchBatch {
	w.rest = append(w.rest, batch.Events...)
	batch.Events, w.rest = w.rest[:1:1], w.rest[1:]
	batch.Revision = batch.Events[0].KV.ModRevision
	return batch
}

// snapshotOf has the machine of each snapshot that is to become newer than it should be.
var snapshotOf sync.Map

// spoil makes a snapshot wrong, now or when it is written.
func (m *machine) spoil(s *machineSnapshot) *machineSnapshot {
	switch {
	case bug("sessions not in the snapshot"):
		s.sessions = newSessions()
	case bug("snapshot without tombstones"):
		s.view = s.view.withoutTombstones()
	case bug("snapshot newer than its index"):
		snapshotOf.Store(s, m)
	}
	return s
}

// renew is called when a snapshot is about to be written.
func (s *machineSnapshot) renew() {
	if m, found := snapshotOf.LoadAndDelete(s); found {
		linger(true)
		s.view = m.(*machine).store.current.Load()
	}
}

// withoutTombstones returns the view as if deletions left nothing behind.
func (v *view) withoutTombstones() *view {
	bare := *v
	bare.items = mvcc.Tree{}
	v.items.Ascend("", "", func(newest *mvcc.Version) bool {
		if newest = newest.At(v.revision); newest != nil {
			var last *mvcc.Version
			for _, kept := range slices.DeleteFunc(newest.AppendAfter(nil, nil), (*mvcc.Version).Tombstone) {
				last = kept.Follow(last)
			}
			bare.items.Set(last)
		}
		return true
	})
	return &bare
}
