//go:build linux || darwin

package images

import "golang.org/x/sys/unix"

// diskUsage returns how full the file system of path is. As for the kubelet, blocks that are reserved for root count as used.
func diskUsage(path string) (percent float64, err error) {
	var s unix.Statfs_t
	if err := unix.Statfs(path, &s); err != nil || s.Blocks == 0 {
		return 0, err
	}
	return 100 * (1 - float64(s.Bavail)/float64(s.Blocks)), nil
}
