package store

import (
	"os"
	"path/filepath"

	"github.com/keelson-dev/keelson/store/internal/filesystem"
)

const (
	ballastFile = "ballast"
	// ballastBytes is the ballast's full size, and ballastKept the part of it that is kept for restarts.
	ballastBytes, ballastKept = 4 << 20, 1 << 20
	// ballastNeeded is the free space below which the ballast is released, and ballastAffordable the free space from which it is allocated.
	ballastNeeded, ballastAffordable = 1 << 20, 8 * ballastBytes
)

// ballast is the path of a file that sets aside disk space. The reserve only restrains the store itself; when another process fills the
// disk to the last block, the ballast lets the store start and delete keys. All of this is best effort: the store works without it.
type ballast string

func ballastIn(dir string) ballast { return ballast(filepath.Join(dir, ballastFile)) }

func (b ballast) size() int64 {
	info, err := os.Stat(string(b))
	if err != nil {
		return 0
	}
	return info.Size()
}

// adjust allocates or releases space while the store runs.
func (b ballast) adjust(free int64) {
	switch size := b.size(); {
	case free >= ballastAffordable && size < ballastBytes:
		_ = filesystem.Occupy(string(b), ballastBytes)
	case free < ballastNeeded && size > ballastKept:
		_ = os.Truncate(string(b), ballastKept)
	}
}

// beforeOpen releases half of the remaining ballast if the disk is full.
func (b ballast) beforeOpen(free int64) {
	if size := b.size(); free < ballastNeeded && size > 0 {
		_ = os.Truncate(string(b), min(size/2, ballastKept))
	}
}
