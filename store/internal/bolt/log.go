package bolt

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/store/internal/fault"
	"github.com/keelson-dev/keelson/store/internal/filesystem"
)

const (
	// Name is the name of the log store in a bolt file.
	Name = "bolt"
	// File is the name of its file.
	File = "raft.db"
	// lockTimeout is how long to wait for another holder of the directory, such as a process that is just exiting.
	lockTimeout = time.Second
)

// Log is a log store in a bolt file. Bolt reads the file through a memory mapping, so corruption shows as a fault or a panic. Log turns
// those into errors.
type Log struct {
	bolt backend
	path string
	file filesystem.Presence
}

// backend is raft-boltdb's store.
type backend interface {
	raft.LogStore
	raft.StableStore
	Stats() bbolt.Stats
	Close() error
}

var (
	_ raft.LogStore    = (*Log)(nil)
	_ raft.StableStore = (*Log)(nil)
)

// errNotFound is the error that Raft recognizes, by its text, as a missing key.
var errNotFound = errors.New("not found")

// Open opens or creates the file. It returns fault.ErrLocked while another process holds it, and fault.ErrCorrupt for a corrupt file.
func Open(dir string) (*Log, error) {
	path := filepath.Join(dir, File)
	if info, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || (err == nil && info.Size() == 0) {
		if err := makeFile(dir); err != nil {
			return nil, err
		}
	} else if err := checkFile(path); err != nil {
		return nil, err
	}
	return openFile(path)
}

// Read opens an existing bolt file read-only. Other readers may have it open too.
func Read(dir string) (*Log, error) {
	s := &Log{path: filepath.Join(dir, File)}
	if _, err := os.Stat(s.path); err != nil {
		return nil, err
	}
	if err := checkFile(s.path); err != nil {
		return nil, err
	}
	err := fault.Guard(func() (err error) {
		s.bolt, err = openBackend(s.path, &bbolt.Options{Timeout: lockTimeout, ReadOnly: true})
		return err
	})
	if errors.Is(err, bbolterrors.ErrTimeout) {
		return nil, fmt.Errorf("%w: %s is locked", fault.ErrLocked, s.path)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.path, err)
	}
	return s, nil
}

// makeFile creates an empty bolt file atomically: a partial file would look corrupt.
func makeFile(dir string) error {
	path := filepath.Join(dir, File)
	if err := files.Remove(path + ".tmp"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s, err := openFile(path + ".tmp")
	if err != nil {
		return err
	}
	if err := s.Close(); err != nil {
		return err
	}
	if err := files.Rename(path+".tmp", path); err != nil {
		return err
	}
	_ = filesystem.SyncDir(dir)
	return nil
}

// openFile opens a file that has been checked, or creates one.
func openFile(path string) (*Log, error) {
	s := &Log{path: path}
	var opened *os.File
	err := fault.Guard(func() (err error) {
		s.bolt, err = openBackend(path, &bbolt.Options{
			Timeout: lockTimeout, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType,
			OpenFile: func(name string, flag int, perm os.FileMode) (file *os.File, err error) {
				file, err = files.OpenFile(name, flag, perm)
				opened = file
				return file, err
			},
		})
		return err
	})
	switch {
	case errors.Is(err, bbolterrors.ErrTimeout):
		return nil, fmt.Errorf("%w: %s is locked", fault.ErrLocked, path)
	case errors.Is(err, bbolterrors.ErrInvalid), errors.Is(err, bbolterrors.ErrChecksum), errors.Is(err, bbolterrors.ErrVersionMismatch):
		return nil, fmt.Errorf("%w: %s: %w", fault.ErrCorrupt, path, err)
	case err != nil:
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if s.file, err = filesystem.PresenceOf(opened, path); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	// Compact may have replaced the file while this call waited for its lock.
	if s.file.Lost() != nil {
		return nil, errors.Join(fmt.Errorf("%w: %s is just being replaced", fault.ErrLocked, s.path), s.Close())
	}
	if err := os.Remove(s.path + compactSuffix); err != nil && !errors.Is(err, os.ErrNotExist) && !files.Busy(err) {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// LogLost implements package store's LogPresence.
func (s *Log) LogLost() error { return s.file.Lost() }

// run calls f, and turns a failure into an error that names the file. Errors that Raft compares are returned unchanged.
func (s *Log) run(f func() error) error {
	err := fault.Guard(f)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrLogNotFound):
		return raft.ErrLogNotFound
	case errors.Is(err, errKeyNotFound):
		return errNotFound
	}
	return fmt.Errorf("%s: %w", s.path, err)
}

// FirstIndex implements raft.LogStore.
func (s *Log) FirstIndex() (n uint64, err error) {
	err = s.run(func() (err error) { n, err = s.bolt.FirstIndex(); return err })
	return n, err
}

// LastIndex implements raft.LogStore.
func (s *Log) LastIndex() (n uint64, err error) {
	err = s.run(func() (err error) { n, err = s.bolt.LastIndex(); return err })
	return n, err
}

// GetLog implements raft.LogStore.
func (s *Log) GetLog(index uint64, entry *raft.Log) error {
	*entry = raft.Log{}
	return s.run(func() error { return s.bolt.GetLog(index, entry) })
}

// StoreLog implements raft.LogStore.
func (s *Log) StoreLog(entry *raft.Log) error { return s.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (s *Log) StoreLogs(entries []*raft.Log) error {
	return s.run(func() error { return s.bolt.StoreLogs(entries) })
}

// DeleteRange implements raft.LogStore.
func (s *Log) DeleteRange(first, last uint64) error {
	return s.run(func() error { return s.bolt.DeleteRange(first, last) })
}

// Set implements raft.StableStore.
func (s *Log) Set(key, value []byte) error {
	return s.run(func() error { return s.bolt.Set(key, value) })
}

// SetUint64 implements raft.StableStore.
func (s *Log) SetUint64(key []byte, value uint64) error {
	return s.run(func() error { return s.bolt.SetUint64(key, value) })
}

// Get implements raft.StableStore.
func (s *Log) Get(key []byte) (value []byte, err error) {
	err = s.run(func() (err error) { value, err = s.bolt.Get(key); return err })
	return value, err
}

// GetUint64 implements raft.StableStore.
func (s *Log) GetUint64(key []byte) (n uint64, err error) {
	err = s.run(func() (err error) { n, err = s.bolt.GetUint64(key); return err })
	return n, err
}

// LogName implements package store's LogNamer.
func (s *Log) LogName() string { return Name }

// LogSizes implements package store's LogSizer. The file never shrinks.
func (s *Log) LogSizes() (file, free int64) {
	if info, err := os.Stat(s.path); err == nil {
		file = info.Size()
	}
	return file, int64(s.bolt.Stats().FreeAlloc)
}

// Close implements package store's LogStore.
func (s *Log) Close() error { return s.run(s.bolt.Close) }
