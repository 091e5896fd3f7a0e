package snapshots

import (
	"fmt"
	"os"

	"github.com/keelson-dev/keelson/store/internal/fault"
	"github.com/keelson-dev/keelson/store/internal/filesystem"
)

// spareBytes is the disk space that a snapshot leaves to the log. One that is smaller than this leaves as much as it takes, so that the
// snapshot of an emptied store still fits.
const spareBytes = 2 << 20

// sparingWriter gives up on a snapshot before it fills the disk. A snapshot can be repeated, but a write to the log that fails in that
// moment stops the member.
type sparingWriter struct {
	file    *os.File
	dir     string
	written int64
}

// Write is called with whole chunks, so it can afford to ask the disk each time.
func (w *sparingWriter) Write(p []byte) (int, error) {
	w.written += int64(len(p))
	free, err := filesystem.Free(w.dir)
	if err == nil && free-int64(len(p)) < min(spareBytes, w.written) {
		return 0, fmt.Errorf("%w: %s has %d bytes free, too few for a snapshot of over %d", fault.ErrDiskFull, w.dir, free, w.written)
	}
	return w.file.Write(p)
}
