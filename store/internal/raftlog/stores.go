package raftlog

import (
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/bolt"
	"github.com/keelson-dev/keelson/store/internal/wal"
)

// walName is the name of the log store in package wal, and of its directory.
const walName = "wal"

// opener is an Opener of one kind of log store.
func opener[L Store](open func(dir string) (L, error)) Opener {
	return func(dir string) (Store, error) {
		l, err := open(dir)
		if err != nil {
			return nil, err
		}
		return l, nil
	}
}

// openWAL opens or creates the default log store for new directories.
func openWAL(dir string) (*wal.Log, error) { return wal.Open(dir, 0) }

// usualLogs holds the log stores that the store opens by itself, by name. A directory keeps the log store that it was created with.
func usualLogs() map[string]Opener {
	return map[string]Opener{walName: opener(openWAL), bolt.Name: opener(bolt.Open)}
}

// usualLogsIn returns those of usualLogs that have files in a directory.
func usualLogsIn(dir string) (names []string) {
	for _, log := range []struct{ name, file string }{{bolt.Name, bolt.File}, {walName, walName}} {
		if exists(filepath.Join(dir, log.file)) {
			names = append(names, log.name)
		}
	}
	return names
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Store is a log store. Package store's LogStore documents the contract.
type Store interface {
	raft.LogStore
	raft.StableStore
	Close() error
}

// Opener opens or creates the log store in an existing directory. Nil means the log store that the directory already uses.
type Opener func(dir string) (Store, error)

// NotFound is how Raft recognizes that a stable store does not have a key: by its text (v1.7.3, v1.8.0).
func NotFound(err error) bool { return err != nil && err.Error() == "not found" }

// logName returns the name that a log store reports, or "" if it reports none.
func logName(logs Store) string {
	if n, ok := logs.(interface{ LogName() string }); ok {
		return n.LogName()
	}
	return ""
}

// Name returns the name of a member's log store, like logName.
func (s *Log) Name() string { return logName(s.Store) }
