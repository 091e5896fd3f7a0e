package store

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/snapshots"
)

const (
	// leastLogBytes is the size up to which Raft's log may always grow, by default.
	leastLogBytes = 256 << 20
	// boundInterval is how often the log's size is checked, and boundAgain is the delay after a snapshot that failed or freed too little.
	boundInterval = time.Second
	boundAgain    = 10 * time.Second
)

// diskShortage says whose disk is low.
type diskShortage int

const (
	noShortage   diskShortage = iota
	peerShortage              // another member's, which may be unable to store the log or the snapshot that this one would send it
	ownShortage
)

// logBound replaces Raft's log with a snapshot when the log takes too many bytes: Raft itself counts only entries, and a thousand can take
// a few megabytes or many gigabytes. While disk space is low, it counts all space that the files take beyond the size of the store's data.
// The files of other log stores count if they implement [LogSizer].
type logBound struct {
	bytes    int64 // Config.SnapshotBytes
	shortage diskShortage
	last     shortening // since the shortage last changed
}

// shortening is the outcome of an attempt to shorten the log.
type shortening struct {
	at      time.Time
	failed  bool
	left    int64  // the excess afterwards
	applied uint64 // commands, when it began
}

func (b *logBound) run(ctx context.Context, s *Store) {
	d := s.durable()
	if d == nil {
		return
	}
	if d.overdue(s.cfg.SnapshotEntries) {
		err := d.raft.Snapshot().Error()
		failed := err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot)
		if failed && ctx.Err() == nil && d.failure() == nil {
			s.cfg.Logger.Sugar().Warnf("%s: cannot take a snapshot to shorten the Raft log: %v", s.cfg.Dir, err)
		}
	}
	for {
		select {
		case <-time.After(boundInterval):
			b.check(d)
		case <-ctx.Done():
			return
		}
	}
}

// check shortens the log if that is due.
func (b *logBound) check(d *durable) {
	s := d.store
	if now := s.diskShortage(); now != b.shortage {
		b.shortage, b.last = now, shortening{}
	}
	if b.shortage == ownShortage {
		d.dropOlderSnapshots()
	}
	applied := s.current.Load().applied
	bytes, most := b.excess(d)
	if !b.due(bytes, most, applied) {
		return
	}

	select {
	case d.replacing <- struct{}{}:
		defer func() { <-d.replacing }()
	default:
		return // Reencrypt does it
	}
	err := b.shorten(d, bytes, most)
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return // the member applies nothing until it has had a leader
	}
	if err != nil && d.failure() == nil {
		s.cfg.Logger.Sugar().Warnf("%s: cannot take a snapshot to shorten the Raft log of %d bytes: %v", s.cfg.Dir, bytes, err)
	}
	left, _ := b.excess(d)
	b.last = shortening{at: time.Now(), failed: err != nil, left: left, applied: applied}
}

func (s *Store) diskShortage() diskShortage {
	switch {
	case s.space.low.Load():
		return ownShortage
	case slices.ContainsFunc(s.allAlarms(), func(a Alarm) bool { return a.Kind == AlarmDisk }):
		return peerShortage
	}
	return noShortage
}

// excess returns how many bytes a snapshot could free, and the limit for that number.
func (b *logBound) excess(d *durable) (bytes, most int64) {
	file, unused := d.logs.Usage()
	log, state := file-unused, d.store.current.Load().bytes
	lowLimit := min(d.store.space.least(0), leastReserve) / 8
	switch {
	case b.shortage == ownShortage:
		if d.files != nil && d.files.Shrinks() {
			log = file
		}
		return log + max(0, d.snapshotBytes()-state), lowLimit
	case b.shortage == peerShortage && log+d.snapshotBytes() > 2*state+lowLimit:
		// Only a snapshot that is much smaller than what the peer would get now is a help to it.
		return log + d.snapshotBytes() - 2*state, lowLimit
	case b.bytes > 0:
		return log, b.bytes
	}
	return log, max(leastLogBytes, state)
}

// due does not keep trying if the log cannot shrink. But what was left may have been entries that the member had yet to apply, and
// during a shortage no further writes come to make the log grow.
func (b *logBound) due(bytes, most int64, applied uint64) bool {
	rested := time.Since(b.last.at) >= boundAgain
	switch {
	case bytes <= most:
		return false
	case b.last.failed:
		return rested
	case bytes > b.last.left+most/2:
		return true
	}
	return b.shortage != noShortage && rested && applied != b.last.applied
}

// shorten replaces the log with a snapshot, except for a quarter of the limit: a member that lacks only the newest entries should not need
// the whole snapshot. On a low disk it also releases the free space in the log's files.
func (b *logBound) shorten(d *durable, bytes, most int64) error {
	first, err := d.logs.FirstIndex()
	if err != nil {
		return err
	}
	last, err := d.logs.LastIndex()
	if err != nil {
		return err
	}
	trailing := uint64(float64(last-first+1) * float64(most) / 4 / float64(bytes)) // if the entries are of one size
	if b.shortage != noShortage {
		trailing = d.newestWithin(last, most/4)
	}

	if err := d.replaceLog(max(1, trailing)); err != nil {
		return err
	}
	if b.shortage != ownShortage || d.files == nil {
		return nil
	}
	d.dropOlderSnapshots()
	return d.files.Shrink()
}

// newestWithin counts the entries up to last that fit in a number of bytes.
func (d *durable) newestWithin(last uint64, bytes int64) (count uint64) {
	const overhead = 64 // of an entry in a file, roughly
	for entry := new(raft.Log); count < last && d.logs.GetLog(last-count, entry) == nil; count++ {
		if bytes -= int64(len(entry.Data)) + overhead; bytes < 0 {
			break
		}
	}
	return count
}

// dropOlderSnapshots removes the snapshot that is kept in case the newest one is corrupt.
func (d *durable) dropOlderSnapshots() {
	if files, ok := d.snapshots.(*snapshots.Files); ok {
		files.Prune(1)
	}
}

// overdue reports whether so many entries have been applied since the newest snapshot that another is due. Raft first checks half a minute
// or more after its start, which a process that runs for seconds never reaches: its log would grow with each start.
func (d *durable) overdue(entries uint64) bool {
	list, err := d.snapshots.List()
	if err != nil {
		return false
	}
	newest := uint64(0)
	if len(list) > 0 {
		newest = list[0].Index
	}
	return d.raft.CommitIndex() >= newest+entries // AppliedIndex can still be behind the state machine when Open returns
}

// snapshotBytes returns the size of the newest snapshot.
func (d *durable) snapshotBytes() int64 {
	list, err := d.snapshots.List()
	if err != nil || len(list) == 0 {
		return 0
	}
	return list[0].Size
}

// replaceLog makes Raft take a snapshot now, and keep at most the given number of older entries. The newest entry always stays.
func (d *durable) replaceLog(trailing uint64) error {
	usual := d.raft.ReloadableConfig()
	least := usual
	least.TrailingLogs = min(usual.TrailingLogs, trailing)
	if err := d.raft.ReloadConfig(least); err != nil {
		return err
	}
	return errors.Join(d.raft.Snapshot().Error(), d.raft.ReloadConfig(usual))
}

// durable returns the engine that keeps the store on disk, or nil if there is none.
func (s *Store) durable() *durable {
	if m, ok := s.engine.(*member); ok {
		return m.durable
	}
	return nil
}
