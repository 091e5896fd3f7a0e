package wal

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	hostfiles "github.com/keelson-dev/keelson/internal/files"
)

// Compact makes the log in dir, which nobody has open, as small as it can be, and returns the bytes of its files before
// and after: nothing is left of entries that were dropped, cut or written over. It holds all other entries in memory
// meanwhile. It can be done again after it has failed; fs.ErrNotExist if there is no log.
func Compact(ctx context.Context, dir string) (before, after int64, err error) {
	l, err := Read(dir) // makes sure that there is one, and that it can be read
	if err != nil {
		return 0, 0, err
	}
	before, _ = l.LogSizes()
	if err := l.Close(); err != nil {
		return 0, 0, err
	}
	if l, err = Open(dir, leastBytes); err != nil {
		return 0, 0, err
	}
	err = errors.Join(l.compact(ctx), l.Close())
	after, _ = l.LogSizes()
	return before, after, err
}

// ShrinkLog implements package store's LogShrinker. It changes nothing when there are too many entries to hold, and only removes
// unused files if the disk has no space for a copy of the entries.
func (l *Log) ShrinkLog() error {
	err := l.compact(context.Background())
	if errors.Is(err, errTooMuch) || errors.Is(err, errHeld) || errors.Is(err, errLittleSpace) {
		return nil
	}
	return err
}

// errTooMuch says that the entries can't be written again with one frame.
var errTooMuch = errors.New("there are too many bytes of entries to write them again at once; a store that is open for a few seconds replaces them by a snapshot")

// errHeld means that files which are no longer needed remain. The log keeps working.
var errHeld = errors.New("old files remain; try again")

// compact writes all entries again, in a segment of their own that is as small as can be, and lets go of everything before.
func (l *Log) compact(ctx context.Context) error {
	var left error // why the log is not compact, although it has not failed
	postpone := func(err error) error {
		if !hostfiles.Busy(err) {
			return err
		}
		left = fmt.Errorf("%s: %w: %w", l.dir, errHeld, err)
		return nil
	}
	err := l.write(func() error {
		if err := l.freeRetired(); err != nil { // another copy of the entries would free nothing
			return postpone(err)
		}
		entries, size, err := l.all(ctx)
		if err != nil || size > maxFrame {
			if left = ctx.Err(); size > maxFrame {
				left = fmt.Errorf("%s: %w", l.dir, errTooMuch)
			}
			if left != nil {
				return nil
			}
			return err
		}
		// What these hold must not become a part of the new segment.
		if l.prepared() > 0 {
			if err := unlessBusy(l.files.remove(newName)); err != nil {
				return err
			}
		}
		if err := l.removeFree(); err != nil {
			return postpone(err)
		}
		if int64(size)+leastBytes > l.freeSpace() {
			left = fmt.Errorf("%s: %w for a copy of %d bytes of entries", l.dir, errLittleSpace, size)
			return nil
		}
		usual := l.segmentBytes
		l.segmentBytes = leastBytes
		defer func() { l.segmentBytes = usual }()
		_, err = l.roll(padded(size) + padded(0)) // and what Close writes
		if errors.Is(err, errLittleSpace) {       // another process has taken the space, and the log is as it was
			left = fmt.Errorf("%s: %w", l.dir, err)
			return nil
		}
		if err != nil {
			return err
		}
		if len(entries) > 0 {
			p, places := appendEntries(l.begin(size), entries)
			in, at, err := l.commit(p, kindAgain)
			if err != nil {
				return err
			}
			l.mu.Lock()
			l.state.again(in.place(places, at))
			l.mu.Unlock()
		}
		if err := l.release(); err != nil {
			return err
		}
		if err := l.freeRetired(); err != nil {
			return postpone(err)
		}
		return postpone(l.removeFree())
	})
	return errors.Join(err, left)
}

// removeFree removes the files that are kept to be used again, and those that were busy when they were to be removed.
func (l *Log) removeFree() error {
	l.mu.Lock()
	l.free = nil
	l.mu.Unlock()
	names, err := l.files.list()
	if err != nil {
		return err
	}
	for _, name := range names {
		if !isFree(name) {
			continue
		}
		if err := l.files.remove(name); err != nil {
			return err
		}
	}
	return l.files.syncDir()
}

// all returns every entry, and the size of their frame.
func (l *Log) all(ctx context.Context) (entries []*raft.Log, size int, err error) {
	for i := l.state.first; i < l.state.next; i++ {
		if err := ctx.Err(); err != nil {
			return nil, 0, err
		}
		e := new(raft.Log)
		if err := l.GetLog(i, e); err != nil {
			return nil, 0, err
		}
		if size += entryHead + len(e.Data) + len(e.Extensions); size > maxFrame {
			return nil, size, nil
		}
		entries = append(entries, e)
	}
	return entries, size, nil
}
