package store

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// leastLogBytes is the size up to which Raft's log may always grow, by default.
	leastLogBytes = 256 << 20
	// lowLogBytes is the size limit of the log's files while disk space is low.
	lowLogBytes = 8 << 20
	// boundInterval is how often the log's size is checked, and boundAgain is the delay after a failed snapshot.
	boundInterval = time.Second
	boundAgain    = 10 * time.Second
)

// logBound replaces Raft's log with a snapshot when the log takes too many bytes: Raft itself counts only entries, and a thousand can take
// a few megabytes or many gigabytes. While disk space is low, it counts all space that the files take beyond the size of the store's data.
// The files of other log stores count if they implement [LogSizer].
type logBound struct {
	bytes int64 // Config.SnapshotBytes
	after int64 // the excess after the last snapshot
	low   bool  // whether disk space was low then
}

// excess returns how many bytes a snapshot could free, and the limit for that number. state is the size of the store's data, and snapshot
// that of the newest snapshot.
func (b *logBound) excess(file, free, snapshot, state int64) (bytes, most int64) {
	if b.low {
		return file + max(0, snapshot-state), lowLogBytes
	}
	if b.bytes > 0 {
		return file - free, b.bytes
	}
	return file - free, max(leastLogBytes, state)
}

func (b *logBound) run(ctx context.Context, s *Store) {
	d := s.durable()
	if d == nil {
		return
	}
	measure := func() (bytes, most int64) {
		file, free := d.logs.Usage()
		snapshot := int64(0)
		if b.low {
			snapshot = d.snapshotBytes()
		}
		return b.excess(file, free, snapshot, s.current.Load().bytes)
	}
	if d.overdue(s.cfg.SnapshotEntries) {
		err := d.raft.Snapshot().Error()
		failed := err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot)
		if failed && ctx.Err() == nil && d.failure() == nil {
			s.cfg.Logger.Sugar().Warnf("%s: cannot take a snapshot to shorten the Raft log: %v", s.cfg.Dir, err)
		}
	}
	for delay := boundInterval; ; {
		timer := time.NewTimer(delay)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return
		}
		delay = boundInterval
		if low := s.space.low.Load(); low != b.low {
			b.low, b.after = low, 0
		}
		// Do not keep trying if the log cannot shrink.
		if bytes, most := measure(); bytes > max(most, b.after+most/2) {
			shrink := b.low && s.space.left.Load() >= ballastNeeded // shrinking writes a file first
			if err := d.shorten(float64(most)/4/float64(bytes), shrink); err != nil {
				if d.failure() == nil {
					s.cfg.Logger.Sugar().Warnf("%s: cannot take a snapshot to shorten the Raft log of %d bytes: %v", s.cfg.Dir, bytes, err)
				}
				delay = boundAgain
				continue
			}
			b.after, _ = measure()
		}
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

// shorten replaces the log with a snapshot, except for the newest entries, which other members may still lack. With shrink it replaces the
// whole log, and also releases the free space in the log's files.
func (d *durable) shorten(part float64, shrink bool) error {
	select {
	case d.replacing <- struct{}{}:
		defer func() { <-d.replacing }()
	default:
		return nil // Reencrypt does it
	}
	first, err := d.logs.FirstIndex()
	if err != nil {
		return err
	}
	last, err := d.logs.LastIndex()
	if err != nil {
		return err
	}
	trailing := uint64(1)
	if !shrink {
		trailing = max(1, uint64(float64(last-first+1)*part))
	}
	err = d.replaceLog(trailing)
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		err = nil
	}
	if err != nil || !shrink || d.files == nil {
		return err
	}
	return d.files.Shrink()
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
