package files

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"
)

const (
	// A temporary file is named ".NAME.RANDOM.new".
	tempSuffix    = ".new"
	tempNameLen   = 200 // the maximum length of NAME, so that the whole name fits in a directory entry
	tempRandomLen = 12

	// abandonedAfter is the age at which a temporary file no longer belongs to a concurrent writer.
	abandonedAfter = time.Hour
)

// Replace atomically and durably writes the file name in dir, with exactly the given mode regardless of the umask. A reader, or a process
// that starts after a crash or power cut, finds the whole old content or the whole new content; once Replace has returned nil, it finds the
// new. Among concurrent writers, the last one wins.
//
// A crash can leave a temporary file whose name ends in ".new" beside the file. A later Replace removes it.
func Replace(dir *os.Root, name string, data []byte, mode fs.FileMode) error {
	if err := write(dir, name, fillWith(data), mode, dir.Rename); err != nil {
		return fmt.Errorf("write %s: %w", filepath.Join(dir.Name(), name), err)
	}
	return nil
}

// ReplacePath is [Replace] for a path, whose directory must exist.
func ReplacePath(path string, data []byte, mode fs.FileMode) error {
	dir, err := os.OpenRoot(filepath.Dir(path))
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	defer func() { _ = dir.Close() }()
	return Replace(dir, filepath.Base(path), data, mode)
}

// ReplacePathFrom is [ReplacePath] for content that fill writes. If fill fails, the file is unchanged.
func ReplacePathFrom(path string, mode fs.FileMode, fill func(io.Writer) error) error {
	dir, err := os.OpenRoot(filepath.Dir(path))
	if err == nil {
		defer func() { _ = dir.Close() }()
		err = write(dir, filepath.Base(path), fill, mode, dir.Rename)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

func fillWith(data []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	}
}

// CreatePath is [ReplacePath], except that it fails with [fs.ErrExist] if the file exists. Of concurrent callers the first
// one wins, provided that the file system has hard links.
func CreatePath(path string, data []byte, mode fs.FileMode) error {
	dir, err := os.OpenRoot(filepath.Dir(path))
	if err == nil {
		defer func() { _ = dir.Close() }()
		err = write(dir, filepath.Base(path), fillWith(data), mode, func(temp, name string) error {
			if dir.Link(temp, name) == nil {
				if err := Retry(func() error { return dir.Remove(temp) }); !Busy(err) {
					return err
				}
				return nil // the file has its name, and the temporary one counts as abandoned
			}
			if _, err := dir.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
				return cmp.Or(err, fs.ErrExist)
			}
			return dir.Rename(temp, name)
		})
	}
	if err != nil {
		return fmt.Errorf("create %s: %w", path, err)
	}
	return nil
}

// MarkPath writes a file of which only the existence must survive a power cut. It syncs the directory and not the content, so it waits for
// the disk once where [ReplacePath] waits twice. The umask applies to the mode.
func MarkPath(path string, data []byte, mode fs.FileMode) error {
	if runtime.GOOS == "windows" { // it cannot sync a directory
		return ReplacePath(path, data, mode)
	}
	if err := os.WriteFile(path, data, mode); err != nil {
		return err
	}
	return syncDir(os.Open, filepath.Dir(path))
}

// WritePathUnsynced writes a file in place, and does not wait for the disk. After a crash or power cut it may be incomplete or missing.
func WritePathUnsynced(path string, data []byte, mode fs.FileMode) error {
	f, err := OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Close())
}

// OpenFile is [os.OpenFile] for a file that is written in place, except that a mode such as 0o600 also takes effect on Windows. The flags
// must not include os.O_EXCL.
func OpenFile(path string, flag int, mode fs.FileMode) (*os.File, error) {
	if flag&os.O_CREATE != 0 {
		if err := precreateFile(path, mode); err != nil {
			return nil, err
		}
	}
	return os.OpenFile(path, flag, mode)
}

// write writes a temporary file and calls publish to give it its name.
func write(dir *os.Root, name string, fill func(io.Writer) error, mode fs.FileMode, publish func(temp, name string) error) error {
	parent, base := filepath.Dir(name), filepath.Base(name)
	prefix := "." + strings.ToValidUTF8(base[:min(len(base), tempNameLen)], "") + "."
	temp := filepath.Join(parent, prefix+rand.Text()[:tempRandomLen]+tempSuffix)
	f, err := createNew(dir, temp, mode)
	if err != nil {
		return err
	}
	// The file system's clock dates the leftovers, so the current time must come from it too.
	if info, err := f.Stat(); err == nil {
		removeAbandoned(dir, parent, prefix, info.ModTime())
	}
	if err = fill(f); err == nil {
		err = f.Chmod(mode)
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = Retry(func() error { return publish(temp, name) })
	}
	if err != nil {
		_ = dir.Remove(temp)
		return err
	}
	return syncDir(dir.Open, parent)
}

// removeAbandoned removes the temporary files of crashed writers. It is best effort: they only take up space.
func removeAbandoned(dir *os.Root, parent, prefix string, now time.Time) {
	names, _ := readNames(dir, parent)
	for _, name := range names {
		if len(name) != len(prefix)+tempRandomLen+len(tempSuffix) || !strings.HasPrefix(name, prefix) || !strings.HasSuffix(name, tempSuffix) {
			continue
		}
		name = filepath.Join(parent, name)
		if info, err := dir.Lstat(name); err == nil && now.Sub(info.ModTime()).Abs() > abandonedAfter {
			_ = dir.Remove(name)
		}
	}
}

// SyncDir makes the mode and the entries of the directory name in dir durable, removed entries included.
func SyncDir(dir *os.Root, name string) error { return syncDir(dir.Open, name) }

// syncDir makes the entries of a directory durable, if the system supports that.
func syncDir(open func(string) (*os.File, error), name string) error {
	if runtime.GOOS == "windows" {
		return nil // a directory opened for reading cannot be flushed
	}
	d, err := open(name)
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }()
	if err := d.Sync(); !errors.Is(err, syscall.EINVAL) && !errors.Is(err, errors.ErrUnsupported) { // some network file systems
		return err
	}
	return nil
}

// readNames lists a directory. Unlike io/fs, it accepts paths that are not UTF-8.
func readNames(dir *os.Root, name string) ([]string, error) {
	d, err := dir.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = d.Close() }()
	return d.Readdirnames(-1)
}
