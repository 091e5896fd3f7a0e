package files

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// privateMode is the mode of a new file with secrets.
const privateMode fs.FileMode = 0o600

// StatOutput describes the file at a path that a user has named for output, after following links. It returns nil if there is none, and
// an error for a directory, a device or a pipe.
func StatOutput(path string) (fs.FileInfo, error) {
	switch info, err := os.Stat(path); {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("%s is not a regular file", path)
	default:
		return info, nil
	}
}

// UpdatePath writes secrets to a path that a user has named. The caller decides whether the old content may be replaced.
//
// It follows links, and keeps the file's owner, group and mode. A new file gets the mode 0600, and so does an empty one that admits
// everyone, as touch leaves it. The write is atomic, as with [ReplacePath], unless only a write in place can keep the file: if it is a
// mount point, its directory is read-only, or this process cannot give a new file its owner and group.
func UpdatePath(path string, data []byte) error {
	u, err := newUpdate(path)
	if err == nil {
		if u.old != nil && u.old.Size() > 0 {
			u.mode = u.old.Mode().Perm()
		}
		if err = u.replace(fillWith(data)); u.old != nil && Unwritable(err) {
			err = u.overwrite(fillWith(data))
		}
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

// UpdatePathFrom is [UpdatePath] for content that fill writes, and that is unrelated to the old content: a mode that admits everyone is
// never kept. If fill fails, the file is unchanged. So a file in a read-only directory must be empty.
func UpdatePathFrom(path string, fill func(io.Writer) error) error {
	u, err := newUpdate(path)
	if err == nil {
		filled := false
		err = u.replace(func(w io.Writer) error {
			filled = true
			return fill(w)
		})
		isEmpty := u.old != nil && u.old.Size() == 0
		if isEmpty && !filled && Unwritable(err) {
			if err = u.overwrite(fill); err != nil {
				_ = os.Truncate(u.path, 0) // the first error is the cause
			}
		}
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

// Unwritable reports whether an error is due to permissions or to a read-only file system.
func Unwritable(err error) bool {
	return errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS)
}

// update is one write to a user's path.
type update struct {
	path string      // not a link
	old  fs.FileInfo // nil if there is no file
	mode fs.FileMode
}

func newUpdate(path string) (*update, error) {
	old, err := StatOutput(path) // first, so that the system rejects loops and the links that it does not trust
	if err != nil {
		return nil, err
	}
	u := &update{old: old, mode: privateMode}
	if old != nil && old.Mode().Perm()&0o007 == 0 {
		u.mode = old.Mode().Perm()
	}
	u.path, err = followLinks(path)
	return u, err
}

// followLinks is [filepath.EvalSymlinks] for a path whose final target need not exist.
func followLinks(path string) (string, error) {
	const maxLinks = 255
	for range maxLinks {
		dir, name := filepath.Split(path) // unlike filepath.Dir, it leaves LINK/.. to the file system
		dir, err := filepath.EvalSymlinks(dir + ".")
		if err != nil {
			return "", err
		}
		path = filepath.Join(dir, name)
		if info, err := os.Lstat(path); err != nil || info.Mode()&fs.ModeSymlink == 0 {
			return path, nil //nolint:nilerr // it is yet to be created, or the write reports the error
		}
		if path, err = os.Readlink(path); err != nil {
			return "", err
		}
		if !filepath.IsAbs(path) {
			path = dir + string(filepath.Separator) + path
		}
	}
	return "", errors.New("too many links")
}

// replace fills a temporary file, and renames it or, if that would not keep the old file's identity, copies it.
func (u *update) replace(fill func(io.Writer) error) error {
	dir, err := os.OpenRoot(filepath.Dir(u.path))
	if err != nil {
		return err
	}
	defer func() { _ = dir.Close() }()

	// The temporary file stays private until it has the old one's group.
	return write(dir, filepath.Base(u.path), fill, privateMode, func(temp, name string) error {
		if u.old == nil {
			return dir.Rename(temp, name)
		}
		content, err := dir.Open(temp)
		if err != nil {
			return err
		}
		err = copyAccess(content, u.old, u.mode)
		if err := content.Close(); err != nil {
			return err
		}
		if err == nil {
			if err := dir.Rename(temp, name); !errors.Is(err, syscall.EBUSY) { // EBUSY means a mount point
				return err
			}
		}
		return u.copyFrom(dir, temp)
	})
}

// copyFrom overwrites the file with a temporary one, which it then removes.
func (u *update) copyFrom(dir *os.Root, temp string) error {
	content, err := dir.Open(temp)
	if err != nil {
		return err
	}
	err = u.overwrite(func(w io.Writer) error {
		_, err := io.Copy(w, content)
		return err
	})
	return errors.Join(err, content.Close(), dir.Remove(temp))
}

// overwrite writes in place. It truncates last, so that the old content's disk space is still there for the new.
func (u *update) overwrite(fill func(io.Writer) error) (err error) {
	f, err := os.OpenFile(u.path, os.O_WRONLY|os.O_CREATE, u.mode) // with O_CREATE, Linux rejects another user's file in /tmp
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	_ = f.Chmod(u.mode) // if the file is another user's, its mode is what lets this process write

	if err := fill(f); err != nil {
		return err
	}
	size, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Sync())
}
