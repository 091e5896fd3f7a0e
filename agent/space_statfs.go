//go:build linux || darwin

package agent

import "golang.org/x/sys/unix"

func measureSpace(dir string) (space, error) {
	const readOnly = 1 // ST_RDONLY on Linux, MNT_RDONLY on macOS
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return space{}, err
	}
	return space{
		bytes: s.Blocks * uint64(s.Bsize), freeBytes: s.Bavail * uint64(s.Bsize),
		inodes: s.Files, freeInodes: s.Ffree, readOnly: s.Flags&readOnly != 0,
	}, nil
}
