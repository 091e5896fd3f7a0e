package logtest_test

import (
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/logtest"
	"github.com/keelson-dev/keelson/store/wal"
)

// flawed is a log store with one flaw, or with none if that is empty.
type flawed struct {
	store.LogStore
	flaw string
	dir  string
}

func (f flawed) StoreLog(e *raft.Log) error { return f.StoreLogs([]*raft.Log{e}) }

func (f flawed) StoreLogs(given []*raft.Log) error {
	var entries []*raft.Log
	for _, e := range given {
		e := *e
		switch f.flaw {
		case "drops Type":
			e.Type = 0
		case "drops Extensions":
			e.Extensions = nil
		case "rounds AppendedAt":
			e.AppendedAt = e.AppendedAt.Truncate(time.Second)
		case "has 32 bits for a term":
			e.Term = uint64(uint32(e.Term))
		case "has 32 bits for an index":
			e.Index = uint64(uint32(e.Index))
		case "cuts off large entries":
			e.Data = e.Data[:min(len(e.Data), 1<<20)]
		}
		entries = append(entries, &e)
	}
	last, _ := f.LastIndex()
	if f.flaw == "rejects a gap" && last > 0 && entries[0].Index > last+1 {
		return errors.New("a gap")
	}
	return f.LogStore.StoreLogs(entries)
}

func (f flawed) GetLog(index uint64, e *raft.Log) error {
	before := e.Extensions
	err := f.LogStore.GetLog(index, e)
	switch {
	case f.flaw == "wraps ErrLogNotFound" && err != nil:
		return fmt.Errorf("entry %d: %w", index, err)
	case f.flaw == "leaves old fields" && len(e.Extensions) == 0:
		e.Extensions = before
	}
	return err
}

func (f flawed) DeleteRange(first, last uint64) error {
	begin, _ := f.FirstIndex()
	switch {
	case f.flaw == "keeps the front" && first <= begin, f.flaw == "keeps the end" && first > begin:
		return nil
	case f.flaw == "excludes the last index" && first == begin && last > first:
		last--
	}
	return f.LogStore.DeleteRange(first, last)
}

func (f flawed) Get(key []byte) ([]byte, error) {
	value, err := f.LogStore.Get(key)
	if f.flaw == "has its own error for a missing key" && len(value) == 0 {
		return nil, io.EOF
	}
	return value, err
}

func (f flawed) SetUint64(key []byte, n uint64) error {
	if f.flaw == "has 32 bits for a number" {
		n = uint64(uint32(n))
	}
	return f.LogStore.SetUint64(key, n)
}

func (f flawed) Close() error {
	if f.flaw == "forgets the term" {
		_ = f.LogStore.SetUint64([]byte("CurrentTerm"), 0)
	}
	if last, _ := f.LastIndex(); f.flaw == "forgets the last entry" && last > 0 {
		_ = f.LogStore.DeleteRange(last, last)
	}
	return f.LogStore.Close()
}

func (f flawed) LogName() string {
	if f.flaw == "has a name for each directory" {
		return f.dir
	}
	return "flawed"
}

func (f flawed) LogSizes() (file, free int64) {
	if f.flaw == "has no size" {
		return 0, 0
	}
	return f.LogStore.(store.LogSizer).LogSizes()
}

func (f flawed) ShrinkLog() error {
	if first, _ := f.FirstIndex(); f.flaw == "shrinks an entry away" && first > 0 {
		return f.LogStore.DeleteRange(first, first)
	}
	return f.LogStore.(store.LogShrinker).ShrinkLog()
}

func (f flawed) LogLost() error {
	if f.flaw == "is always lost" {
		return errors.New("the file is gone")
	}
	return f.LogStore.(store.LogPresence).LogLost()
}

func TestSuiteCatchesBrokenLogs(t *testing.T) {
	for _, flaw := range []string{
		"drops Type", "drops Extensions", "rounds AppendedAt", "has 32 bits for a term", "has 32 bits for an index",
		"cuts off large entries", "rejects a gap", "wraps ErrLogNotFound", "leaves old fields", "keeps the front", "keeps the end",
		"excludes the last index", "has its own error for a missing key", "has 32 bits for a number", "forgets the term",
		"forgets the last entry", "hides ErrLocked", "has a name for each directory", "has no size", "shrinks an entry away",
		"is always lost",
	} {
		t.Run(flaw, func(t *testing.T) {
			t.Parallel()
			testenv.MustFail(t, suite(flaw))
		})
	}
}

func TestSuitePassesAWrapper(t *testing.T) { suite("")(t) }

func suite(flaw string) func(*testing.T) {
	return func(t *testing.T) {
		logtest.RunLogStore(t, func(dir string) (store.LogStore, error) {
			log, err := wal.Open(dir)
			if err != nil && flaw == "hides ErrLocked" {
				err = errors.New(err.Error())
			}
			return flawed{LogStore: log, flaw: flaw, dir: dir}, err
		})
	}
}
