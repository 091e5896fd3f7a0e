package kubelet

import (
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/node/volumemount"
)

// shareRoot lets the mounts of CSI drivers propagate from their pods. systemd shares all mounts; other init systems do not.
func (k *Kubelet) shareRoot() {
	if err := volumemount.Share(k.config.Root); err != nil {
		k.logger.Warn("the root directory is not a shared mount, so CSI drivers cannot run in pods", zap.Error(err))
	}
}
