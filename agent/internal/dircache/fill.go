package dircache

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"syscall"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// fillInterval is how often the free space is checked during a fill, whose size is unknown.
const fillInterval = 250 * time.Millisecond

// Fill writes the content of an entry to an empty directory.
type Fill = func(ctx context.Context, dir string) error

// NoSpace reports whether an error means that a disk or a quota is full.
func NoSpace(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// fillWithRetries returns a complete directory. It repeats a failed fill if entries were evicted since it began: a command that runs out of
// space reports only an exit code.
func (c *Cache) fillWithRetries(ctx context.Context, id string, fill Fill) (directory, error) {
	for batch := 1; ; batch *= 2 {
		before := c.evictions.Load()
		dir := newDirectory(c.root, id)
		err := c.fillOnce(ctx, dir, fill)
		if err == nil {
			return dir, nil
		}
		if ctx.Err() != nil {
			return "", context.Cause(ctx)
		}

		// One large allocation, or a quota, fails while the disk has free space. The amount that is missing is unknown.
		if NoSpace(err) {
			c.Evict(func() bool { return c.evictions.Load() < before+int64(batch) })
		}
		if c.evictions.Load() == before {
			return "", err
		}
	}
}

// fillOnce leaves a complete directory or none, also if fill panics.
func (c *Cache) fillOnce(ctx context.Context, dir directory, fill Fill) error {
	complete := false
	defer func() {
		if !complete {
			c.discard(dir)
		}
	}()
	defer c.keepSpace(ctx)()

	if err := dir.create(); err != nil {
		return err
	}
	if err := cmp.Or(fill(ctx, dir.content()), ctx.Err()); err != nil { // a fill may return nil when it is interrupted
		return err
	}
	err := dir.complete(ctx)
	complete = err == nil
	return err
}

// keepSpace evicts entries whenever the disk is crowded, from now until stop has returned.
func (c *Cache) keepSpace(ctx context.Context) (stop func()) {
	c.Evict(c.crowded)
	ctx, cancel := context.WithCancel(ctx)
	var checking sync.WaitGroup
	checking.Go(func() {
		for rungroup.Sleep(ctx, fillInterval) {
			c.Evict(c.crowded)
		}
	})
	return func() {
		interrupted := ctx.Err() != nil
		cancel()
		checking.Wait()
		if !interrupted { // otherwise the space is about to be freed, and nothing will be repeated
			c.Evict(c.crowded)
		}
	}
}
