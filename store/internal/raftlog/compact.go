package raftlog

import (
	"context"

	"github.com/keelson-dev/keelson/store/internal/bolt"
	"github.com/keelson-dev/keelson/store/internal/wal"
)

// Compact shrinks the log's files as far as possible, and returns their sizes before and after.
func Compact(ctx context.Context, dir string) (before, after int64, err error) {
	marker, err := readMarker(dir)
	if err != nil {
		return 0, 0, err
	}
	name, err := marker.usual(dir)
	if err != nil {
		return 0, 0, err
	}
	if name == walName {
		return wal.Compact(ctx, dir)
	}
	return bolt.Compact(ctx, dir)
}
