package csitest

import (
	"errors"
	"io/fs"

	"golang.org/x/sys/unix"
)

func bind(data, at string, readOnly bool) error {
	if err := unix.Mount(data, at, "", unix.MS_BIND, ""); err != nil {
		return &fs.PathError{Op: "mount", Path: at, Err: err}
	}
	if !readOnly {
		return nil
	}
	if err := unix.Mount("", at, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
		return errors.Join(&fs.PathError{Op: "remount", Path: at, Err: err}, unmount(at))
	}
	return nil
}

// unmount undoes bind, if the path is mounted.
func unmount(at string) error {
	err := unix.Unmount(at, unix.UMOUNT_NOFOLLOW)
	notMounted := errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EPERM)
	if err == nil || notMounted {
		return nil // EPERM: a process that may not unmount cannot have mounted
	}
	return &fs.PathError{Op: "unmount", Path: at, Err: err}
}
