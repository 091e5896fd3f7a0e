package podnetwork

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/keelson-dev/keelson/internal/files"
)

// lockDir keeps other nodes from configuring the runtime that reads a CNI directory, until unlock is called or the process exits.
func lockDir(dir string) (unlock func(), err error) {
	f, err := os.OpenFile(filepath.Join(dir, ".keelson.lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("podnetwork: %w", err)
	}
	if unlock, err = files.Lock(f); err != nil {
		return nil, fmt.Errorf("podnetwork: another node manages %s and the bridge %s: only one node on a machine can have a pod network", dir, Bridge)
	}
	return unlock, nil
}
