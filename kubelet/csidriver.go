package kubelet

import "github.com/keelson-dev/keelson/kubelet/csi"

// CSIDriver is an in-process CSI driver. See Config.CSIDrivers.
type CSIDriver = csi.Driver
