package store

import (
	"context"

	"github.com/keelson-dev/keelson/store/internal/raftlog"
)

// stableKeys lists the keys that a member keeps in its stable store, Raft's first, and whether each is a number. It omits the marker's key.
func stableKeys() map[string]bool {
	return map[string]bool{
		"CurrentTerm": true, "LastVoteTerm": true, "LastVoteCand": false, // Raft's (v1.7.3, v1.8.0)
		string(nameKey): false, string(foundersKey): true, string(versionKey): true, memoKey: false,
	}
}

// MigrateLog moves the Raft log in dir from one log store to another. No store may have the directory open. A nil from
// means the log store that the directory currently uses, as for Config.OpenLog. A nil to means the default for new
// directories, that of package wal. Both log stores must implement [LogNamer].
//
// A migration that fails or is interrupted can be retried; until it succeeds, the directory continues to use the old
// log store. Afterward, the files of the old log store remain but are unused, and can be deleted.
//
// MigrateLog returns [fs.ErrNotExist] if the directory does not exist, and [ErrLogStore] if the directory does not use
// from or if from and to are the same. It can also return [ErrLocked], [ErrCorrupt] and errors from the log stores.
func MigrateLog(ctx context.Context, dir string, from, to func(dir string) (LogStore, error)) (err error) {
	defer func() {
		if err != nil && ctx.Err() == nil {
			err = &Error{Op: "migrate log", Err: err}
		}
	}()
	return raftlog.Migrate(ctx, dir, source(from), source(to), stableKeys())
}
