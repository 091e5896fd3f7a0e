package dataarchive

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// machineLabel is the extended attribute that the system adds to each file automatically.
const machineLabel = "security.selinux"

func makePipe(dir int, name string) error { return unix.Mkfifoat(dir, name, 0o600) }

// removeACLs keeps a directory from passing on permissions that the entries of a stream do not have.
func removeACLs(dir int) error {
	for _, name := range []string{"system.posix_acl_default", "system.posix_acl_access"} {
		if err := unix.Fremovexattr(dir, name); err != nil && !errors.Is(err, unix.ENODATA) && !errors.Is(err, unix.ENOTSUP) {
			return err
		}
	}
	return nil
}

// syncFileSystem is much faster than a sync of each of many small files.
func syncFileSystem(fd int) error { return unix.Syncfs(fd) }

// nameEntry returns the entry name of an open directory, by a path that is short and passes through no link of the data.
func nameEntry(dir int, name, _ string) namedEntry {
	return namedEntry(fmt.Sprintf("/proc/self/fd/%d/%s", dir, name))
}

// startWriteback lets the disk work while the rest arrives, instead of only during Sync. Sync reports any error.
func startWriteback(fd int, e extent) {
	_ = unix.SyncFileRange(fd, e.offset, e.length, unix.SYNC_FILE_RANGE_WRITE)
}

// isMountPoint reports false on kernels before 5.8, which cannot tell.
func isMountPoint(dir int) bool {
	var stat unix.Statx_t
	return unix.Statx(dir, "", unix.AT_EMPTY_PATH, 0, &stat) == nil && stat.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
}
