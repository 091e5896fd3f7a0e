package backup

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// pollEvery is the longest wait before the storage and the clock are read again, and so the pause after a failure.
const pollEvery = time.Minute

// Schedule keeps backups of one cluster in a storage, as keelson-TIME-CLUSTER.backup. It never touches those of another cluster, so
// a cluster that was started empty by mistake does not push out the backups of the one that was lost.
type Schedule struct {
	Storage Storage
	Every   time.Duration
	Keep    int
	Cluster string // from ClusterName

	Write       func(context.Context, io.Writer) error
	Responsible func() bool                                       // whether this member takes a backup that is due
	Report      func(newest time.Time, written string, err error) // after each look at the storage; written is empty if none was due
}

// Run writes a backup whenever the newest is older than Every, until ctx ends. So restarts neither delay backups nor add any.
func (s Schedule) Run(ctx context.Context) {
	var newest time.Time
	for {
		written, err := s.step(ctx, &newest)
		if ctx.Err() != nil {
			return
		}
		s.Report(newest, written, err)
		wait := min(s.Every, pollEvery)
		if due := time.Until(newest.Add(s.Every)); err == nil && (due > 0 || written != "") {
			wait = min(wait, due)
		}
		if !rungroup.Sleep(ctx, wait) {
			return
		}
	}
}

// step takes a backup if one is due. It updates *newest, unless the storage cannot be listed.
func (s Schedule) step(ctx context.Context, newest *time.Time) (written string, err error) {
	all, err := List(ctx, s.Storage)
	if err != nil {
		return "", err
	}
	now := time.Now()
	// Those dated in the future, by a wrong clock, neither count nor are deleted.
	own := slices.DeleteFunc(slices.Clone(all), func(b Stored) bool { return b.Cluster != s.Cluster || b.Time.After(now) })
	slices.Reverse(own)
	*newest = time.Time{}
	if len(own) > 0 {
		*newest = own[0].Time
	}
	if now.Before(newest.Add(s.Every)) || !s.Responsible() {
		return "", nil
	}
	b, err := save(ctx, s.Storage, s.Cluster, all, s.Write)
	if err != nil {
		return "", err
	}
	*newest = b.Time
	for _, old := range own[min(len(own), s.Keep-1):] {
		err = errors.Join(err, remove(ctx, s.Storage, old.Name))
	}
	return b.Name, err
}

// Save takes a backup now. It deletes none.
func (s Schedule) Save(ctx context.Context) (Stored, error) {
	all, err := List(ctx, s.Storage)
	if err != nil {
		return Stored{}, err
	}
	return save(ctx, s.Storage, s.Cluster, all, s.Write)
}
