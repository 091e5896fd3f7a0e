package keelson

import (
	"fmt"
	"maps"

	"github.com/keelson-dev/keelson/controller/volumedriver"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/kubelet/csi"
)

// CSIDriver is a CSI driver that the application provides as Go values: its controller service and, for nodes in this
// process, its node service. A joined node takes the node service from JoinConfig.Node.Kubelet.CSIDrivers, by the
// driver's name; leave Node nil then. For a driver that runs as a separate process without sidecars, set Conn instead of
// Controller; it registers with kubelets through its socket.
type CSIDriver struct {
	volumedriver.Config

	// Node returns the driver's node service for the in-process node of the given name. If it is nil, nodes use their
	// Kubelet.CSIDrivers and the drivers that register through a socket.
	Node func(name string) csi.Driver
}

func (c *Config) checkDrivers() error {
	names := map[string]bool{}
	for i := range c.CSIDrivers {
		d := &c.CSIDrivers[i]
		if err := d.Validate(); err != nil {
			return fmt.Errorf("keelson: CSIDrivers[%d]: %w", i, err)
		}
		if names[d.Name] {
			return fmt.Errorf("keelson: CSIDrivers[%d]: name %q is given twice", i, d.Name)
		}
		names[d.Name] = true
	}
	return nil
}

// addDrivers gives a node its side of the cluster's drivers. Those that it was given itself stay.
func (c *Cluster) addDrivers(node string, k *kubelet.Config) {
	own := map[string]csi.Driver{}
	for i := range c.cfg.CSIDrivers {
		if d := &c.cfg.CSIDrivers[i]; d.Node != nil {
			own[d.Name] = d.Node(node)
		}
	}
	maps.Copy(own, k.CSIDrivers)
	k.CSIDrivers = own
}
