package filesystem

import (
	"errors"
	"os"
	"runtime"
	"syscall"
)

// SyncDir makes the entries of a directory durable, if the system supports that. A caller that writes afterwards may ignore the error: the
// write fails if the disk has a problem.
func SyncDir(dir string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	err = f.Sync()
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		err = nil // the file system does not support it
	}
	return errors.Join(err, f.Close())
}
