package filesystem

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// Presence identifies the file that a name referred to when it was opened. A process can keep writing to a file that was unlinked: the
// writes that it then acknowledges are lost when it exits, and nothing fails before that.
type Presence struct {
	path string
	info fs.FileInfo
}

// PresenceOf records the identity of an open file. Its path is made absolute if possible.
func PresenceOf(file *os.File, path string) (Presence, error) {
	info, err := file.Stat()
	if absolute, absErr := filepath.Abs(path); absErr == nil {
		path = absolute
	}
	return Presence{path, info}, err
}

// Lost returns an error if the name is gone or refers to another file. If that cannot be determined, it returns nil.
func (p Presence) Lost() error {
	if p.info == nil {
		return nil
	}
	now, err := os.Stat(p.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s is gone: it was removed or renamed while the store was open", p.path)
	case err == nil && Replaced(p.info, now):
		return fmt.Errorf("%s is another file than the one that the store has open", p.path)
	}
	return nil
}

// Replaced reports whether the name of an open file now refers to another file. On Windows that cannot happen, and os.SameFile would report
// a failure to identify the file as a difference.
func Replaced(open, now fs.FileInfo) bool {
	return runtime.GOOS != "windows" && !os.SameFile(open, now)
}
