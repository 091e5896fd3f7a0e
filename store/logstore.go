package store

import (
	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/bolt"
	"github.com/keelson-dev/keelson/store/internal/raftlog"
	"github.com/keelson-dev/keelson/store/internal/wal"
)

// LogStore is where a durable member keeps Raft's log, its term and its vote. [Config.OpenLog] opens one; without it
// that is package wal's, or that of [OpenBoltLog] in a directory that was begun with it. Package logtest has the suite that
// every log store passes.
//
// What is stored must be on disk when StoreLog, StoreLogs, DeleteRange, Set or SetUint64 return nil: what they were
// given, or nothing, is there after a power cut at any moment, and of StoreLogs the first entries. An error means that
// nothing is known of what the disk holds: the store never asks again and stops. StoreLogs gets consecutive indexes;
// the first may be further than one above the last one stored, when a snapshot has taken the place of what is
// between, and then what was stored before need not be kept. DeleteRange gets a range from the first entry on or up
// to the last one. GetLog gives raft.ErrLogNotFound for an entry that is not there, and Get and GetUint64 give an error
// whose text is "not found", which Raft looks for, or nothing and zero. Entries come with a checksum behind their data;
// a log store need not know.
//
// All methods may be called at once: Raft deletes what a snapshot has taken the place of while it stores. Close ends
// it; nothing is called after that.
//
// What else a log store can do is found by assertion: [LogNamer], [LogSizer], [LogShrinker],
// [LogPresence] and raft.MonotonicLogStore.
type LogStore interface {
	raft.LogStore
	raft.StableStore
	Close() error
}

// LogNamer is a LogStore that says what it is, so that a directory is not opened with another one.
type LogNamer interface {
	// LogName is the same for all log stores that read each other's files: "bolt", "wal".
	LogName() string
}

// LogSizer is a LogStore that knows what it takes up.
type LogSizer interface {
	// LogSizes returns the bytes of its files and how many of them are free for what comes next.
	LogSizes() (file, free int64)
}

// LogShrinker is a LogStore that can give back what it keeps for later.
type LogShrinker interface {
	// ShrinkLog makes the files as small as it can. It is called when the disk has too little free, after entries were
	// deleted, at the same time as anything else. An error stops the store, unless it is the system's error for a full disk.
	ShrinkLog() error
}

// LogPresence is a LogStore that notices when its files are taken away while it is open.
type LogPresence interface {
	// LogLost returns an error that names a file which is no longer where it was, or is another one. It is asked every
	// second, at the same time as anything else.
	LogLost() error
}

var (
	_ LogStore    = (*wal.Log)(nil)
	_ LogNamer    = (*wal.Log)(nil)
	_ LogSizer    = (*wal.Log)(nil)
	_ LogShrinker = (*wal.Log)(nil)
	_ LogPresence = (*wal.Log)(nil)

	_ LogStore    = (*bolt.Log)(nil)
	_ LogNamer    = (*bolt.Log)(nil)
	_ LogSizer    = (*bolt.Log)(nil)
	_ LogPresence = (*bolt.Log)(nil)
)

// OpenBoltLog is for Config.OpenLog: it opens or makes raft-boltdb's log store, in the file raft.db of dir. It has been
// tried for longer than the default one, and each write costs two disk syncs instead of one. Errors are ErrLocked while
// another holds the file, and ErrCorrupt. After a failed sync restart the machine before the file is used again: what the
// kernel has of it may not be what the disk has.
func OpenBoltLog(dir string) (LogStore, error) {
	l, err := bolt.Open(dir)
	if err != nil {
		return nil, err
	}
	return l, nil
}

// source is an OpenLog as package raftlog calls it.
func source(open func(dir string) (LogStore, error)) raftlog.Opener {
	if open == nil {
		return nil
	}
	return func(dir string) (raftlog.Store, error) { return open(dir) }
}
