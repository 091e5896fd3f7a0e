package raftlog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/store/internal/fault"
	"github.com/keelson-dev/keelson/store/internal/filesystem"
	"github.com/keelson-dev/keelson/store/internal/seal"
	"github.com/keelson-dev/keelson/store/internal/snapshots"
	"github.com/keelson-dev/keelson/store/internal/wal"
)

// Log is the disk of a member with a directory: the store's layer on top of a log store. Entries are stored in the format of package seal.
// The first error is final: it is reported once, and from then on nothing is stored. Since Raft panics on some errors of its stores, those
// calls return a result that keeps it quiet until it is shut down; nothing that it does after that is trusted.
type Log struct {
	Store Store // the underlying store, for inspecting the files of a stopped member
	Dir   string
	Home  uint64 // the directory's id
	Seal  *seal.Sealer
	Held  Held

	marker filesystem.Presence
	onFail func(error)
	failed atomic.Pointer[error]
	spare  []byte   // buffer for the next entries; used only by StoreLogs, which Raft never calls concurrently
	writes *timeout // nil means no timeout
}

var _ Disk = (*Log)(nil)

// Verify reads every entry after the newest snapshot, so that corruption is found before Raft starts: Raft could not be told to stop then.
// Earlier entries may have gaps, which a restore leaves. A disk that has lost acknowledged writes is detected if something else is newer:
// the snapshot, or the term of the log.
func (s *Log) Verify(snapshot uint64) error {
	var held []raft.Log
	size, most := 0, wal.MostHeld()
	err := s.check(snapshot, func(entry *raft.Log) {
		if size += len(entry.Data); size <= most {
			held = append(held, *entry)
		}
	})
	if err == nil && len(held) > 0 {
		s.Held.all.Store(&held)
	}
	return err
}

// check reads every entry after a snapshot's index.
func (s *Log) check(snapshot uint64, visit func(*raft.Log)) error {
	first, err := s.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.LastIndex()
	if err != nil {
		return err
	}
	term, err := s.GetUint64([]byte("CurrentTerm")) // Raft's
	if err != nil && !NotFound(err) {
		return err
	}
	if snapshot > 0 && term == 0 {
		return fmt.Errorf("%w: %s: a snapshot exists, but its log, which records the member's vote, is lost", fault.ErrCorrupt, s.Dir)
	}
	if last == 0 {
		return nil
	}
	if first > snapshot+1 {
		return fmt.Errorf("%w: %s: the log begins with entry %d and the newest snapshot ends with %d", fault.ErrCorrupt, s.Dir, first, snapshot)
	}
	term = max(term, 1) // a new cluster begins with an entry of term 1
	var entry raft.Log
	for i := max(first, snapshot+1); i <= last; i++ {
		if err := s.Load(i, &entry); err != nil {
			return Unreadable(fmt.Errorf("%s: entry %d: %w", s.Dir, i, err))
		}
		if entry.Index != i {
			return fmt.Errorf("%w: %s: entry %d has index %d", fault.ErrCorrupt, s.Dir, i, entry.Index)
		}
		if entry.Term > term {
			return fmt.Errorf("%w: %s: entry %d is of term %d, and the member's newest term is %d", fault.ErrCorrupt, s.Dir, i, entry.Term, term)
		}
		visit(&entry)
	}
	return nil
}

// Unreadable classifies an error from reading stored data. A missing key and an unknown format are not corruption: the files are intact,
// and a user who is told to replace them would lose them.
func Unreadable(err error) error {
	if errors.Is(err, fault.ErrCorrupt) || errors.Is(err, fault.ErrKey) || errors.Is(err, fault.ErrVersion) {
		return err
	}
	return fmt.Errorf("%w: %w", fault.ErrCorrupt, err)
}

// Covers implements Disk.
func (s *Log) Covers(from, to uint64) error {
	last, err := s.LastIndex()
	if err != nil {
		return err
	}
	if last < to {
		return fmt.Errorf("%w: %s: the log ends with entry %d, and a snapshot went up to %d", fault.ErrCorrupt, s.Dir, last, to)
	}
	return s.check(from, func(*raft.Log) {})
}

func (s *Log) fail(err error) {
	if s.failed.CompareAndSwap(nil, &err) {
		s.onFail(err)
	}
}

// FirstIndex implements raft.LogStore.
func (s *Log) FirstIndex() (uint64, error) { return s.Store.FirstIndex() }

// LastIndex implements raft.LogStore.
func (s *Log) LastIndex() (uint64, error) { return s.Store.LastIndex() }

// GetLog implements raft.LogStore.
func (s *Log) GetLog(index uint64, entry *raft.Log) error {
	if s.Held.get(index, entry) {
		return nil
	}
	err := s.Load(index, entry)
	if err == nil {
		return nil
	}
	if errors.Is(err, raft.ErrLogNotFound) {
		return raft.ErrLogNotFound // unwrapped, since Raft compares it
	}
	s.fail(fmt.Errorf("entry %d: %w", index, err))
	*entry = raft.Log{Index: index, Type: raft.LogNoop}
	return nil
}

func (s *Log) Load(index uint64, entry *raft.Log) error {
	*entry = raft.Log{}
	if err := s.Store.GetLog(index, entry); err != nil {
		return err
	}
	return s.Seal.OpenEntry(context.Background(), entry)
}

// StoreLog implements raft.LogStore.
func (s *Log) StoreLog(entry *raft.Log) error { return s.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore. It stores all entries with one call.
func (s *Log) StoreLogs(entries []*raft.Log) error {
	if err := s.failed.Load(); err != nil {
		return *err
	}
	size := 0
	for _, e := range entries {
		size += len(e.Data) + seal.EntryTrailer
	}
	p := slices.Grow(s.spare[:0], size)
	s.spare = nil // if the disk hangs, the write may still be reading it
	summed := make([]raft.Log, len(entries))
	pointers := make([]*raft.Log, len(entries))
	for i, e := range entries {
		start := len(p)
		var err error
		if p, err = s.Seal.AppendEntry(p, e); err != nil {
			s.fail(err)
			return err
		}
		summed[i] = *e
		summed[i].Data = p[start:len(p):len(p)]
		pointers[i] = &summed[i]
	}
	err := s.store(func() error { return s.Store.StoreLogs(pointers) })
	if _, copied := s.Store.(interface{ CopiesEntries() }); copied && err == nil && cap(p) <= SpareBytes {
		s.spare = p
	}
	return err
}

// SpareBytes is the largest entry buffer that is kept for reuse.
const SpareBytes = 1 << 20

// store runs f, which writes, and which may outlive this call if the disk hangs.
func (s *Log) store(f func() error) error {
	if err := s.failed.Load(); err != nil {
		return *err
	}
	var err error
	if s.writes != nil {
		err = s.writes.do(f)
	} else {
		err = f()
	}
	if err != nil {
		if filesystem.Full(err) {
			err = fmt.Errorf("%w: %w", fault.ErrDiskFull, err)
		}
		s.fail(err)
	}
	return err
}

// DeleteRange implements raft.LogStore.
func (s *Log) DeleteRange(first, last uint64) error {
	s.Held.drop()
	return s.store(func() error { return s.Store.DeleteRange(first, last) })
}

// Set implements raft.StableStore.
func (s *Log) Set(key, value []byte) error {
	key, value = bytes.Clone(key), bytes.Clone(value)
	return s.store(func() error { return s.Store.Set(key, value) })
}

// SetUint64 implements raft.StableStore. Raft panics if it can't store its term.
func (s *Log) SetUint64(key []byte, value uint64) error {
	key = bytes.Clone(key)
	_ = s.store(func() error { return s.Store.SetUint64(key, value) })
	return nil
}

// Get implements raft.StableStore.
func (s *Log) Get(key []byte) ([]byte, error) { return s.Store.Get(key) }

// GetUint64 implements raft.StableStore.
func (s *Log) GetUint64(key []byte) (uint64, error) { return s.Store.GetUint64(key) }

// IsMonotonic implements raft.MonotonicLogStore. It reports whether the log store cannot have gaps.
func (s *Log) IsMonotonic() bool {
	m, ok := s.Store.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

func (s *Log) Snapshots(logger *zap.Logger) (SnapshotStore, error) {
	return snapshots.Open(s.Dir, s.Home, s.Seal, logger)
}

func (s *Log) Usage() (file, free int64) {
	if sizer, ok := s.Store.(interface{ LogSizes() (file, free int64) }); ok {
		return sizer.LogSizes()
	}
	return 0, 0
}

// shrinker is package store's LogShrinker.
type shrinker interface{ ShrinkLog() error }

// Shrinks reports whether the log store can return space to the disk.
func (s *Log) Shrinks() bool {
	_, ok := s.Store.(shrinker)
	return ok
}

// Shrink releases as much disk space as the log store can. Having too little space for that is no failure of the log.
func (s *Log) Shrink() error {
	store, ok := s.Store.(shrinker)
	if !ok {
		return nil
	}
	return s.store(func() error {
		if err := store.ShrinkLog(); !filesystem.Full(err) {
			return err
		}
		return nil
	})
}

func (s *Log) Close() error {
	if s.writes == nil {
		return s.Store.Close()
	}
	var failed error
	if err := s.failed.Load(); err != nil {
		failed = *err
	}
	return s.writes.close(s.Store.Close, failed)
}

// Lost returns an error if the directory is no longer in place, or the log store reports that of its files.
func (s *Log) Lost() error {
	if err := s.marker.Lost(); err != nil {
		return err
	}
	if p, ok := s.Store.(interface{ LogLost() error }); ok {
		return p.LogLost()
	}
	return nil
}

// Limit sets the timeout for writes. There is none before the first call, or if it is 0 or less.
func (s *Log) Limit(timeout time.Duration) { s.writes = newTimeout(timeout) }

// SealedWith calls each with the name of every entry's encryption key, until it returns an error. The name is empty for an unencrypted
// entry.
func (s *Log) SealedWith(each func(index uint64, key string) error) error {
	first, err := s.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.LastIndex()
	if err != nil {
		return err
	}
	for i := first; i <= last && i > 0; i++ {
		var entry raft.Log
		if err := s.Store.GetLog(i, &entry); errors.Is(err, raft.ErrLogNotFound) {
			continue // a gap, or Raft has dropped it meanwhile
		} else if err != nil {
			return err
		}
		key, err := seal.EntryKey(&entry)
		if err == nil {
			err = each(i, key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
