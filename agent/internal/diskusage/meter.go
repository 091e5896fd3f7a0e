package diskusage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	// After each batch of entries, a Meter pauses for minPause, or for longer than the batch took if the disk is slow. So a million
	// files take about a minute.
	batchSize = 1000
	minPause  = 50 * time.Millisecond

	// maxDepth bounds the open directories.
	maxDepth = 128
)

var (
	errTooDeep    = fmt.Errorf("directories are nested more than %d deep", maxDepth)
	errMountPoint = errors.New("another file system is mounted inside")
)

// Meter paces its work across directories that it measures in a row. The zero value works. It is not safe for concurrent use.
type Meter struct {
	entries int       // in the current batch
	began   time.Time // when the current batch began
}

// Usage is the result of a measurement.
type Usage struct {
	Bytes int64

	// Skipped counts the files and directories that Bytes omits. Cause is why the first was skipped, and contains no file name.
	Skipped int
	Cause   error
}

// Measure fails only if it cannot open the directory, or ctx is canceled.
func (m *Meter) Measure(ctx context.Context, path string) (Usage, error) {
	dir, err := os.OpenRoot(onlyDirectory(path))
	if err != nil {
		return Usage{}, withoutPath(err)
	}
	defer func() { _ = dir.Close() }()
	info, err := dir.Stat(".")
	if err != nil {
		return Usage{}, withoutPath(err)
	}
	top := inodeOf(info)
	w := &walk{meter: m, device: top.device, unseen: map[uint64]uint64{}, Usage: Usage{Bytes: top.bytes}}
	w.skip(w.addEntries(ctx, dir, 0))
	return w.Usage, context.Cause(ctx)
}

// pace is called before each entry. It reports false once ctx is canceled.
func (m *Meter) pace(ctx context.Context) bool {
	if m.entries == batchSize {
		m.entries = 0
		rungroup.Sleep(ctx, max(minPause, 2*time.Since(m.began)))
	}
	if m.entries == 0 {
		m.began = time.Now()
	}
	m.entries++
	return ctx.Err() == nil
}

// inode is what the system reports about a file.
type inode struct {
	device, number, links uint64
	bytes                 int64
}

// walk is the state of one measurement.
type walk struct {
	Usage
	meter  *Meter
	device uint64
	unseen map[uint64]uint64 // the further links of files that were counted, by the numbers of their inodes
}

func (w *walk) addEntries(ctx context.Context, dir *os.Root, depth int) error {
	listing, err := dir.Open(".")
	if err != nil {
		return err
	}
	defer func() { _ = listing.Close() }()
	for {
		names, err := listing.Readdirnames(256)
		for _, name := range names {
			if !w.meter.pace(ctx) {
				return nil
			}
			w.skip(w.add(ctx, dir, name, depth))
		}
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

func (w *walk) add(ctx context.Context, parent *os.Root, name string, depth int) error {
	info, err := parent.Lstat(name)
	if err != nil {
		return err
	}
	entry := inodeOf(info)
	if !info.IsDir() {
		if w.isFirstLink(entry) {
			w.Bytes += entry.bytes
		}
		return nil
	}
	if entry.device != w.device { // it could be remote, and hang
		return errMountPoint
	}
	w.Bytes += entry.bytes
	if depth == maxDepth {
		return errTooDeep
	}
	dir, err := parent.OpenRoot(onlyDirectory(name))
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()
	if opened, err := dir.Stat("."); err != nil || !os.SameFile(info, opened) { // a link has replaced it
		return err
	}
	return w.addEntries(ctx, dir, depth+1)
}

func (w *walk) isFirstLink(file inode) bool {
	switch unseen := w.unseen[file.number]; {
	case unseen == 1:
		delete(w.unseen, file.number)
		return false
	case unseen > 1:
		w.unseen[file.number]--
		return false
	case file.links > 1:
		w.unseen[file.number] = file.links - 1
	}
	return true
}

// skip records an error, unless it is nil or means that an entry has vanished or was replaced.
func (w *walk) skip(err error) {
	if err == nil || errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return
	}
	w.Skipped++
	if w.Cause == nil {
		w.Cause = withoutPath(err)
	}
}

// onlyDirectory returns a path that cannot open a named pipe, which would block.
func onlyDirectory(path string) string { return path + "/." }

func withoutPath(err error) error {
	if inner, ok := errors.AsType[*fs.PathError](err); ok {
		return inner.Err
	}
	return err
}
