package raftlog

import (
	"github.com/hashicorp/raft"
	"go.uber.org/zap"
)

// Disk is where a member keeps Raft's log, its vote and its snapshots.
type Disk interface {
	raft.LogStore
	raft.StableStore
	raft.MonotonicLogStore
	Snapshots(logger *zap.Logger) (SnapshotStore, error)
	// Verify reads all entries after a snapshot at this index.
	Verify(snapshot uint64) error
	// Covers is like Verify, but also fails if the log does not reach the index to.
	Covers(from, to uint64) error
	Usage() (file, free int64)
	Close() error
}

// SnapshotStore is a raft.SnapshotStore that is notified when a member starts from it.
type SnapshotStore interface {
	raft.SnapshotStore
	// StartWith announces that a member is starting. A snapshot that is older than a corrupt one is then only offered if covers confirms
	// that the log has all entries after from, at least up to to.
	StartWith(covers func(from, to uint64) error)
	// Started ends the startup phase. It returns the problems that were noticed in snapshots.
	Started() error
}
