package podnetwork

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// lockDir keeps other nodes from configuring the runtime that reads a CNI directory, until unlock is called or the process exits.
func lockDir(dir string) (unlock func(), err error) {
	f, err := os.OpenFile(filepath.Join(dir, ".keelson.lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("podnetwork: %w", err)
	}
	if errors.Is(unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB), unix.EWOULDBLOCK) { // a file system without locks goes unprotected
		_ = f.Close()
		return nil, fmt.Errorf("podnetwork: another node manages %s and the bridge %s: only one node on a machine can have a pod network", dir, Bridge)
	}
	return func() {
		_ = unix.Flock(int(f.Fd()), unix.LOCK_UN) // a child that has not called exec yet shares the descriptor
		_ = f.Close()
	}, nil
}
