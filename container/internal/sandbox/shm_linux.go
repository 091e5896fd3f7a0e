package sandbox

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// ResizeSharedMemory sets the size of a container's /dev/shm.
func (i Info) ResizeSharedMemory(bytes int64) error {
	if i.SharedMemory == "" || sameFile(i.SharedMemory, "/dev/shm") {
		return errors.New("that needs containerd with runc")
	}
	const flags = unix.MS_REMOUNT | unix.MS_NOEXEC | unix.MS_NOSUID | unix.MS_NODEV
	if err := unix.Mount("", i.SharedMemory, "", flags, fmt.Sprint("size=", bytes)); err != nil {
		return fmt.Errorf("that needs root, in containerd's mount namespace: %w", err)
	}
	return nil
}

// MachineSharedMemory returns the size of the machine's /dev/shm, or 0 if it has none.
func MachineSharedMemory() int64 {
	var fs unix.Statfs_t
	if err := unix.Statfs("/dev/shm", &fs); err != nil {
		return 0
	}
	return int64(fs.Blocks * uint64(fs.Bsize))
}
