package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	namePrefix = "keelson-"
	timeLayout = "20060102T150405Z"

	// pollEvery is the longest wait before the directory and the clock are read again, and so the pause after a failure.
	pollEvery = time.Minute
)

// Schedule keeps backups of one cluster in a directory, as keelson-TIME-CLUSTER.backup. It never touches those of another cluster, so
// a cluster that was started empty by mistake does not push out the backups of the one that was lost.
type Schedule struct {
	Dir     string
	Every   time.Duration
	Keep    int
	Cluster uint64 // the store's cluster ID

	Write  func(context.Context, io.Writer) error
	Report func(newest time.Time, written string, err error) // after each look at the directory; written is empty if none was due
}

// Run writes a backup whenever the newest is older than Every, until ctx ends. So restarts neither delay backups nor add any.
func (s Schedule) Run(ctx context.Context) {
	for {
		newest, written, err := s.step(ctx)
		if ctx.Err() != nil {
			return
		}
		s.Report(newest, written, err)
		wait := min(s.Every, pollEvery)
		if err == nil {
			wait = min(wait, time.Until(newest.Add(s.Every)))
		}
		if !rungroup.Sleep(ctx, wait) {
			return
		}
	}
}

func (s Schedule) step(ctx context.Context) (newest time.Time, written string, err error) {
	if err := files.MkdirAll(s.Dir, 0o700); err != nil {
		return newest, "", err
	}
	entries, err := os.ReadDir(s.Dir) // sorted by name, and so by time
	if err != nil {
		return newest, "", err
	}
	now, suffix := time.Now().UTC().Truncate(time.Second), fmt.Sprintf("-%016x.backup", s.Cluster)
	var past []string // those dated in the future, by a wrong clock, neither count nor are deleted
	for _, e := range entries {
		if at, err := time.Parse(namePrefix+timeLayout, strings.TrimSuffix(e.Name(), suffix)); err == nil && strings.HasSuffix(e.Name(), suffix) && !at.After(now) {
			newest, past = at, append(past, e.Name())
		} else if info, err := e.Info(); err == nil && strings.HasPrefix(e.Name(), "."+namePrefix) && strings.HasSuffix(e.Name(), ".new") && now.Sub(info.ModTime()) > 24*time.Hour {
			_ = os.Remove(filepath.Join(s.Dir, e.Name())) // left by a crash; it only takes up space
		}
	}
	if now.Before(newest.Add(s.Every)) {
		return newest, "", nil
	}
	written = filepath.Join(s.Dir, now.Format(namePrefix+timeLayout)+suffix)
	if err := files.ReplacePathFrom(written, 0o600, func(w io.Writer) error { return s.Write(ctx, w) }); err != nil {
		return newest, "", err
	}
	slices.Reverse(past)
	for _, name := range past[min(len(past), s.Keep-1):] {
		if removed := os.Remove(filepath.Join(s.Dir, name)); !errors.Is(removed, fs.ErrNotExist) {
			err = errors.Join(err, removed)
		}
	}
	return now, written, err
}
