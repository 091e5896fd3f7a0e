package store

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// leastLogBytes is the size up to which Raft's log may grow in any case, by default.
	leastLogBytes = 256 << 20
	// lowLogBytes is what the log's files may take while the disk has too little free.
	lowLogBytes = 8 << 20
	// boundInterval is how often the log's size is looked at, and boundAgain when a snapshot did not succeed.
	boundInterval = time.Second
	boundAgain    = 10 * time.Second
)

// logBound has a snapshot take the place of Raft's log when the log takes too many bytes: Raft itself counts only
// entries, and a thousand can take a few megabytes or many gigabytes. While the disk has too little free, all counts that
// the files take beyond what the store holds. The files of other log stores than ours count if they are a [LogSizer].
type logBound struct {
	bytes int64 // Config.SnapshotBytes
	after int64 // the excess after the last time
	low   bool  // whether the disk had too little free then
}

// excess returns how many bytes are there that a snapshot could take away, and how many are too many. state is what the
// store holds, and snapshot what the newest one takes.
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
		// What can't be made smaller is not tried over and over.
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

// overdue reports whether so many entries have run since the newest snapshot that one is due. Raft looks half a minute after its start or later, which a
// program that runs for seconds never reaches: its log would grow from start to start.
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

// shorten replaces the log by a snapshot, but for the newest part of its entries, which other members may lack still. With
// shrink all is replaced, and what the log's files have free is given back too.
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

// replaceLog has Raft take a snapshot now, and keep at most so many entries of its log that are older. Its newest entry always stays.
func (d *durable) replaceLog(trailing uint64) error {
	usual := d.raft.ReloadableConfig()
	least := usual
	least.TrailingLogs = min(usual.TrailingLogs, trailing)
	if err := d.raft.ReloadConfig(least); err != nil {
		return err
	}
	return errors.Join(d.raft.Snapshot().Error(), d.raft.ReloadConfig(usual))
}

// durable is what keeps the store on disk; nil if nothing does.
func (s *Store) durable() *durable {
	if m, ok := s.engine.(*member); ok {
		return m.durable
	}
	return nil
}
