package nodebootstrap

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/keelson-dev/keelson/internal/files"
)

// LockDataDir creates a directory, and keeps a second process from running with the identity in it. holder is "agent" or "gateway".
// unlock may be called repeatedly.
func LockDataDir(dir, holder string) (unlock func(), _ error) {
	if err := files.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(filepath.Join(dir, holder+".lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if unlock, err = files.Lock(f); err != nil {
		return nil, fmt.Errorf("%s is in use by a running %s: stop that one, or choose another directory", dir, holder)
	}
	return sync.OnceFunc(unlock), nil
}
