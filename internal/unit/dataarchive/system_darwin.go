package dataarchive

import (
	"errors"

	"golang.org/x/sys/unix"
)

// machineLabel is the extended attribute that the system adds to each file automatically.
const machineLabel = "com.apple.provenance"

func makePipe(int, string) error { return errors.New("an agent on macOS cannot create a named pipe") }

// removeACLs does nothing, since a stream from macOS has no ACLs that could replace the inherited ones.
func removeACLs(int) error { return nil }

// syncFileSystem syncs all file systems, since macOS has no call for just one. sync(2) cannot fail.
func syncFileSystem(int) error {
	unix.Sync()
	return nil
}

// nameEntry returns an entry by its whole path, since no other leads through an open directory.
func nameEntry(_ int, _, path string) namedEntry { return namedEntry(path) }

func startWriteback(int, extent) {}

// isMountPoint compares a directory with its parent, since macOS has no bind mounts.
func isMountPoint(dir int) bool {
	var own, parent unix.Stat_t
	return unix.Fstat(dir, &own) == nil && unix.Fstatat(dir, "..", &parent, 0) == nil && own.Dev != parent.Dev
}
