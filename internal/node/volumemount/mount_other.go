//go:build !linux

package volumemount

import (
	"errors"
	"io/fs"
	"os"
)

// Mount returns an error that wraps [errors.ErrUnsupported]: mounting requires Linux.
func Mount(_ *os.Root, dir, kind, _ string) error {
	return &fs.PathError{Op: "mount " + kind, Path: dir, Err: errors.ErrUnsupported}
}

// Bind returns an error that wraps [errors.ErrUnsupported]: mounting requires Linux.
func Bind(_ *os.Root, name string, _ *os.Root, _ string) error {
	return &fs.PathError{Op: "bind", Path: name, Err: errors.ErrUnsupported}
}

// Unmount does nothing: mounting requires Linux.
func Unmount(string) error { return nil }

// Mounted reports whether the given path is a symbolic link. Volumes are linked instead of mounted when the process
// cannot mount.
func Mounted(at string) (bool, error) {
	info, err := os.Lstat(at)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil && info.Mode()&fs.ModeSymlink != 0, err
}

// Share returns an error that wraps [errors.ErrUnsupported]: mounting requires Linux.
func Share(dir string) error {
	return &fs.PathError{Op: "share", Path: dir, Err: errors.ErrUnsupported}
}

func visible(string) error { return errors.ErrUnsupported }
