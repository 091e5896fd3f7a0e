package agent

import "syscall"

// measureSpace reads from Linux what GetDiskFreeSpaceEx returns on Windows, which has no inodes.
func measureSpace(dir string) (space, error) {
	var stat syscall.Statfs_t
	err := syscall.Statfs(dir, &stat)
	return space{freeBytes: stat.Bavail * uint64(stat.Bsize), bytes: stat.Blocks * uint64(stat.Bsize)}, err
}
