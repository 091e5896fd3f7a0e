//go:build linux || darwin

package dataarchive

import (
	"archive/tar"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Supported returns an error unless this system can write and extract streams.
func Supported() error { return nil }

// Sync makes everything below a directory durable. The directory must have been opened before the first write: Linux does not report an
// earlier error of the disk if another sync has seen it.
func Sync(dir *os.File) error {
	if err := syncFileSystem(int(dir.Fd())); err != nil {
		return fmt.Errorf("sync %s: %w", dir.Name(), err)
	}
	return dir.Sync()
}

// openAt opens an entry of a directory, and follows no symbolic link.
func openAt(dir int, name string, flags int) (fd int, err error) {
	for {
		if fd, err = unix.Openat(dir, name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600); !errors.Is(err, unix.EINTR) {
			return fd, err
		}
	}
}

func statAt(dir int, name string) (*unix.Stat_t, error) {
	var stat unix.Stat_t
	return &stat, unix.Fstatat(dir, name, &stat, unix.AT_SYMLINK_NOFOLLOW)
}

// entryError names the entry that an error is about, instead of its path on this machine.
func entryError(name string, err error) error {
	if inner, ok := err.(*fs.PathError); ok { //nolint:errorlint // a wrapped one has a context to keep
		err = inner.Err
	}
	if err == nil {
		return nil
	}
	return fmt.Errorf("%.300q: %w", name, err)
}

func headerOf(stat *unix.Stat_t) *tar.Header {
	return &tar.Header{
		Mode: int64(stat.Mode & 0o7777), Uid: int(stat.Uid), Gid: int(stat.Gid),
		ModTime: time.Unix(stat.Mtim.Unix()), AccessTime: time.Unix(stat.Atim.Unix()),
	}
}

// setMetadata applies a header's metadata to an entry of a directory. The order matters: a new owner clears capabilities and the setuid
// bit, and a mode can forbid setting attributes.
func setMetadata(dir int, name string, attributes attributeStore, h *tar.Header) error {
	if min(h.Uid, h.Gid) < 0 || int64(max(h.Uid, h.Gid)) >= math.MaxUint32 {
		return fmt.Errorf("its owner %d:%d is invalid", h.Uid, h.Gid)
	}
	if err := unix.Fchownat(dir, name, h.Uid, h.Gid, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		const text = "cannot give it the owner %d:%d, as the agent runs as %d:%d: %w; use an agent that runs as root or as that owner, " +
			"or create a tar file with the agent's --owner and --group"
		return fmt.Errorf(text, h.Uid, h.Gid, os.Geteuid(), os.Getegid(), err)
	}
	for _, key := range slices.Backward(slices.Sorted(maps.Keys(h.PAXRecords))) { // "user." before an ACL, which sets the mode
		attribute, ok := strings.CutPrefix(key, attributePrefix)
		if !ok || attribute == machineLabel {
			continue
		}
		if err := attributes.set(attribute, []byte(h.PAXRecords[key])); err != nil {
			return fmt.Errorf("cannot give it the extended attribute %.300q: %w", attribute, err)
		}
	}
	mode, hasMode := uint32(h.Mode&0o7777), h.Typeflag != tar.TypeSymlink
	if hasMode {
		if err := unix.Fchmodat(dir, name, mode, 0); err != nil {
			return fmt.Errorf("cannot give it the mode %04o: %w", mode, err)
		}
	}
	accessTime := h.AccessTime
	if accessTime.IsZero() {
		accessTime = h.ModTime
	}
	accessed, accessErr := unix.TimeToTimespec(accessTime)
	modified, err := unix.TimeToTimespec(h.ModTime)
	if err = errors.Join(accessErr, err); err == nil {
		err = unix.UtimesNanoAt(dir, name, []unix.Timespec{accessed, modified}, unix.AT_SYMLINK_NOFOLLOW)
	}
	if err != nil {
		return fmt.Errorf("cannot set its times: %w", err)
	}
	stat, err := statAt(dir, name)
	if err != nil {
		return err
	}
	got := headerOf(stat) // a file system may drop or round these without an error
	if (hasMode && got.Mode != int64(mode)) || got.ModTime.Unix() != h.ModTime.Unix() {
		return fmt.Errorf("the file system has stored the mode %04o and the time %s, want %04o and %s",
			got.Mode, got.ModTime.UTC(), mode, h.ModTime.UTC())
	}
	return nil
}
