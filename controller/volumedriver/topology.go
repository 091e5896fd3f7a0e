package volumedriver

import (
	"context"
	"fmt"
	"slices"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// checkNoTopology returns an error if the driver's volumes are accessible from only some nodes. Without a requirement, it would create
// one where no node of the StorageClass may ever reach it. A driver without an Identity service passes.
func (d *driver) checkNoTopology(ctx context.Context) error {
	ctx, cancel := d.call(ctx)
	defer cancel()
	var out *csi.GetPluginCapabilitiesResponse
	var err error
	if identity, ok := d.cfg.Controller.(csi.IdentityServer); ok {
		out, err = identity.GetPluginCapabilities(ctx, &csi.GetPluginCapabilitiesRequest{})
	} else if d.cfg.Controller == nil {
		out, err = csi.NewIdentityClient(d.cfg.Conn).GetPluginCapabilities(ctx, &csi.GetPluginCapabilitiesRequest{})
	}
	if err != nil && status.Code(err) != codes.Unimplemented {
		return fmt.Errorf("driver %s: GetPluginCapabilities: %w", d.cfg.Name, err)
	}
	if slices.ContainsFunc(out.GetCapabilities(), func(c *csi.PluginCapability) bool {
		return c.GetService().GetType() == csi.PluginCapability_Service_VOLUME_ACCESSIBILITY_CONSTRAINTS
	}) {
		return fmt.Errorf("no node has a topology for driver %s yet: want the driver on a node that the class's allowedTopologies match",
			d.cfg.Name)
	}
	return nil
}
