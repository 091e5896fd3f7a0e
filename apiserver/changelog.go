package apiserver

import (
	"context"

	"github.com/keelson-dev/keelson/watch"
)

// changeLog is a *watch.Log[change]. No field or method names that type, because every importer would then compile the log again.
type changeLog interface {
	Append(revision int64, events []watch.Event[change]) error
	Advance(revision int64) error
	Compact(revision int64)
	Revision() int64
	CompactRevision() int64
	Len() (events int, bytes int64)
	Close(err error)
}

// changeCursor is a *watch.Cursor[change].
type changeCursor interface {
	Next(ctx context.Context) ([]watch.Event[change], int64, error)
	TryNext() ([]watch.Event[change], int64, error)
	Wait(ctx context.Context) error
	Ready() bool
	Pending() bool
	Progress()
	Close() error
}

func openCursor(log changeLog, from int64, sel watch.Selector) (*watch.Cursor[change], error) {
	return log.(*watch.Log[change]).Open(from, sel)
}
