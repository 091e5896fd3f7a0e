package store

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/filesystem"
	"github.com/keelson-dev/keelson/store/internal/raftlog"
)

const (
	// leastReserve is what is kept free at least, by default.
	leastReserve = 64 << 20
	// spaceInterval is how often the disk is asked what is free; spaceHurry when it may soon be too little.
	spaceInterval = time.Second
	spaceHurry    = 50 * time.Millisecond
	// spaceNear is how many times the reserve is near to it.
	spaceNear = 8
	// leastRoom is the space that writes with Txn.UseReserve leave for deletes and restarts.
	leastRoom = 128 << 10
	// smallEntries is the size up to which a member takes entries regardless of its free space.
	smallEntries = 4 << 10
	// lookPatience is how long Close waits for a look at the disk.
	lookPatience = 5 * time.Second
)

// diskSpace watches what the disk has free, so that writes stop before it is full: what is left is for the snapshots
// and deletes that make room.
type diskSpace struct {
	dir     string                          // for messages, and for free
	ballast ballast                         // empty: none
	reserve int64                           // Config.MinFreeBytes
	free    func(dir string) (int64, error) // nil: there is nothing to watch
	low     atomic.Bool
	left    atomic.Int64 // what was free when it was last asked; -1 if that is not known
}

func newDiskSpace(cfg *Config) *diskSpace {
	d := &diskSpace{dir: cfg.Dir, reserve: cfg.MinFreeBytes, free: cfg.free}
	switch {
	case d.free != nil:
	case cfg.MemoryDisk != nil:
		d.dir, d.free = "memory disk", cfg.MemoryDisk.free
	case cfg.Dir != "":
		d.free = filesystem.Free
		if d.reserve >= 0 {
			d.ballast = ballastIn(cfg.Dir)
		}
	}
	d.left.Store(-1)
	return d
}

// beforeOpen makes room for opening the store on a full disk. It also raises the alarm, which the member's first report must have.
func (d *diskSpace) beforeOpen(s *Store) {
	if d.free == nil || d.reserve < 0 {
		return
	}
	free, err := d.free(d.dir)
	if err != nil {
		return
	}
	if d.ballast != "" {
		d.ballast.beforeOpen(free)
	}
	d.compare(s, free, d.least(0))
}

// exhausted reports whether a disk that is low has next to no room left after a write of size bytes.
func (d *diskSpace) exhausted(s *Store, size int64) bool {
	return d.low.Load() && d.lacks(s.durable().logs, size)
}

// lacks reports whether the log's files and the disk have no room for size bytes, in addition to leastRoom.
func (d *diskSpace) lacks(logs raftlog.Disk, size int64) bool {
	if d.free == nil || d.reserve < 0 {
		return false
	}
	_, unused := logs.Usage()
	if unused >= leastRoom+size {
		return false
	}
	free, err := d.free(d.dir) // not the last look's: writes are faster than that
	inOnePiece := max(unused, free) >= leastRoom/2+size
	return err == nil && (unused+free < leastRoom+size || !inOnePiece)
}

// errNoSpace is why a member does not append entries that would not fit. A failed write is final, and would repeat at every start.
var errNoSpace = fmt.Errorf("%w: a member has no space for the write: free space on its disk", ErrDiskFull)

// fits reports whether the log has space for entries of so many bytes. Deletions and the beginning of a term are taken down to the last
// block.
func (m *member) fits(size int) bool {
	return size <= smallEntries || !m.store.space.lacks(m.logs, int64(size-smallEntries))
}

// screenSpace leaves a follower that has missed more than its disk takes behind, until space is freed or the leader has a small enough
// snapshot.
func (m *member) screenSpace(entries []*raft.Log) error {
	size := 0
	for _, entry := range entries {
		size += len(entry.Data)
	}
	if !m.fits(size) {
		return errNoSpace
	}
	return nil
}

// least returns what must be free for a state of so many bytes. A snapshot takes less than those, and there are two
// while the older one is not removed yet.
func (d *diskSpace) least(bytes int64) int64 {
	if d.reserve > 0 {
		return d.reserve
	}
	return max(leastReserve, 2*bytes)
}

// look takes note of whether the directory is there and of what is free, and returns how long that may hold. What can't be known stops nobody. Once there is
// too little there must be an eighth more before writes are taken again.
func (d *diskSpace) look(s *Store) time.Duration {
	if d.free == nil {
		return spaceInterval
	}
	if files, ok := s.engine.(interface{ lost() bool }); ok && files.lost() || d.reserve < 0 {
		return spaceInterval
	}
	free, err := d.free(d.dir)
	if err != nil {
		d.left.Store(-1)
		d.low.Store(false)
		return spaceInterval
	}
	if d.ballast != "" {
		d.ballast.adjust(free)
	}
	d.left.Store(free)
	least := d.least(s.current.Load().bytes)
	if m, ok := s.engine.(*member); d.compare(s, free, least) && ok {
		m.monitor.nudge() // the others keep proposing puts until they have been told
	}
	if free < spaceNear*least && s.cfg.Dir != "" {
		return spaceHurry
	}
	return spaceInterval
}

// compare raises or clears the alarm, and reports whether it has changed.
func (d *diskSpace) compare(s *Store, free, least int64) (changed bool) {
	was := d.low.Load()
	now := free < least || (was && free < least+least/8)
	d.low.Store(now)
	switch logger := s.cfg.Logger.Sugar(); {
	case now && !was:
		logger.Errorf("%s: the disk has %d bytes free, and %d are kept in reserve: "+
			"rejecting writes other than deletions until space is freed", d.dir, free, least)
	case was && !now:
		logger.Infof("%s: the disk has %d bytes free again: accepting writes", d.dir, free)
	}
	return now != was
}

// run looks again and again until ctx ends. A look can create the ballast, so run waits for the last one, unless the disk hangs.
func (d *diskSpace) run(ctx context.Context, s *Store) {
	if d.free == nil {
		return
	}
	looked := make(chan time.Duration, 1)
	for {
		go func() { looked <- d.look(s) }()
		var delay time.Duration
		select {
		case delay = <-looked:
		case <-ctx.Done():
			select {
			case <-looked:
			case <-time.After(lookPatience):
			}
			return
		}
		timer := time.NewTimer(delay)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return
		}
	}
}
