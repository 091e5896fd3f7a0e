package files

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// ErrMountPoint is wrapped by the error for a mount point that [RemoveAll] left in place.
var ErrMountPoint = errors.New("it is a mount point: unmount it first")

// RemoveAll removes path and everything in it, read-only directories included. It is not an error if path does not exist.
//
// It follows no symbolic link and never enters a mount point, whether that is path itself or a bind mount of the same file system. It
// removes everything else and returns an error that names the mount point and wraps [ErrMountPoint].
func RemoveAll(path string) error {
	if path == "" {
		return nil
	}
	parent, name, err := splitForRemoval(path)
	if err != nil {
		return err
	}
	dir, err := os.OpenRoot(parent)
	if err != nil {
		return unlessMissing(err)
	}
	defer func() { _ = dir.Close() }()
	return Retry(func() error { return new(removal).remove(dir, name, filepath.Clean(path)) })
}

// RemoveAllIn is [RemoveAll] for name in dir.
func RemoveAllIn(dir *os.Root, name string) error {
	parent, base, err := splitForRemoval(name)
	if err != nil {
		return err
	}
	inside, err := dir.OpenRoot(parent)
	if err != nil {
		return unlessMissing(err)
	}
	defer func() { _ = inside.Close() }()
	return Retry(func() error { return new(removal).remove(inside, base, filepath.Join(dir.Name(), name)) })
}

func splitForRemoval(path string) (parent, name string, err error) {
	clean := filepath.Clean(path)
	if last := filepath.Base(path); last == "." || last == ".." || clean == filepath.Dir(clean) {
		return "", "", fmt.Errorf("remove %q: want a path that ends in the name of a file or directory", path)
	}
	return filepath.Dir(clean), filepath.Base(clean), nil
}

// maxRemovalDepth bounds the open directories and the length of paths. A tenant can nest directories without limit, which would otherwise
// use up the file descriptors, and take memory quadratic in the depth.
const maxRemovalDepth = 64

// removal is the state of one call of RemoveAll.
type removal struct {
	top   *os.Root // the directory that it removes
	below []string // the names that lead from there to the current entry
	moved []string // the directories that were too deep, by their new names in top
}

// remove removes the entry name of dir; path is its full path, for errors.
//
// The kernel refuses to remove a mount point with EBUSY before it checks whether the directory is empty. So a directory is entered only
// after the error "not empty". This needs no mount table, which may be stale or absent, and no device numbers, which bind mounts share.
func (r *removal) remove(dir *os.Root, name, path string) error {
	if err := dir.Remove(name); !errors.Is(err, fs.ErrExist) {
		return removalError(path, err)
	}
	info, err := dir.Lstat(name)
	if err != nil {
		return removalError(path, err)
	}
	if info.IsDir() && info.Mode().Perm()&0o700 != 0o700 {
		_ = dir.Chmod(name, info.Mode()|0o700) // if this fails and matters, the next steps fail too
	}
	if len(r.below) >= maxRemovalDepth {
		return removalError(path, r.moveToTop())
	}
	inside, err := dir.OpenRoot(name)
	if err != nil {
		return removalError(path, err)
	}
	// Before it was opened, the directory may have been mounted over or exchanged for a link.
	if err = dir.Remove(name); !errors.Is(err, fs.ErrExist) {
		_ = inside.Close()
		return removalError(path, err)
	}
	err = r.removeEntries(inside, info, path)
	_ = inside.Close() // Windows does not remove an open directory
	if err != nil {
		return err
	}
	return removalError(path, dir.Remove(name))
}

// removeEntries empties dir as far as it can, provided that it is the directory want, and returns the first error.
func (r *removal) removeEntries(dir *os.Root, want fs.FileInfo, path string) error {
	opened, err := dir.Stat(".")
	if err != nil {
		return removalError(path, err)
	}
	if !os.SameFile(want, opened) {
		return removalError(path, errors.New("it was replaced during the removal"))
	}
	names, err := readNames(dir, ".")
	first := removalError(path, err)
	r.top = cmp.Or(r.top, dir)
	for i := 0; i < len(names); i++ {
		r.below = append(r.below, names[i])
		first = cmp.Or(first, r.remove(dir, names[i], filepath.Join(path, names[i])))
		r.below = r.below[:len(r.below)-1]
		if dir == r.top {
			names, r.moved = append(names, r.moved...), nil
		}
	}
	return first
}

// moveToTop postpones the current entry. A rename never crosses a mount point.
func (r *removal) moveToTop() error {
	name := "deep-" + rand.Text()
	r.moved = append(r.moved, name)
	return r.top.Rename(filepath.Join(r.below...), name)
}

func removalError(path string, err error) error {
	if unlessMissing(err) == nil {
		return nil
	}
	if errors.Is(err, syscall.EBUSY) {
		err = ErrMountPoint
	} else if inner, ok := errors.AsType[*fs.PathError](err); ok {
		err = inner.Err
	}
	return &fs.PathError{Op: "remove", Path: path, Err: err}
}

func unlessMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
