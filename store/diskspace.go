package store

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/store/internal/filesystem"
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

// beforeOpen makes room for opening the store on a full disk.
func (d *diskSpace) beforeOpen() {
	if d.ballast == "" {
		return
	}
	if free, err := d.free(d.dir); err == nil {
		d.ballast.beforeOpen(free)
	}
}

// exhausted reports whether the disk and the log's files together have next to no room left after a write of size bytes.
func (d *diskSpace) exhausted(s *Store, size int64) bool {
	if !d.low.Load() {
		return false
	}
	if _, unused := s.durable().logs.Usage(); unused >= leastRoom+size {
		return false
	}
	free, err := d.free(d.dir) // not the last look's: writes are faster than that
	return err == nil && free < leastRoom+size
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
	was := d.low.Load()
	now := free < least || was && free < least+least/8
	d.low.Store(now)
	switch {
	case now && !was:
		s.cfg.Logger.Sugar().Errorf("%s: the disk has %d bytes free, and %d are kept in reserve: rejecting writes other than deletions until space is freed", d.dir, free, least)
	case was && !now:
		s.cfg.Logger.Sugar().Infof("%s: the disk has %d bytes free again: accepting writes", d.dir, free)
	}
	if free < spaceNear*least && s.cfg.Dir != "" {
		return spaceHurry
	}
	return spaceInterval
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
