package kubelet

import (
	"errors"
	"fmt"
	"os"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/keelson-dev/keelson/kubelet/volume"
)

// lockRoot keeps a second kubelet out of dir until unlock is called or the process exits.
func lockRoot(dir string) (unlock func(), err error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		_ = f.Close()
		return nil, fmt.Errorf("another kubelet is running in %s: only one on a machine can have the standard layout", dir)
	}
	// On a file system without locks, the owner file still keeps other nodes out.
	return func() {
		_ = unix.Flock(int(f.Fd()), unix.LOCK_UN) // a child that has not called exec yet shares the descriptor
		_ = f.Close()
	}, nil
}

// shareRoot lets the mounts of CSI drivers propagate from their pods. systemd shares all mounts; other init systems do not.
func (k *Kubelet) shareRoot() {
	if err := volume.Share(k.config.Root); err != nil {
		k.logger.Warn("the root directory is not a shared mount, so CSI drivers cannot run in pods", zap.Error(err))
	}
}
