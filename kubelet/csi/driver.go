package csi

import (
	"context"
	"fmt"
	"net"
	"runtime/debug"
	"sync"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// Driver is an in-process CSI driver. It consists of the two CSI services that a node needs, Identity and Node.
// Implementations embed csi.UnimplementedIdentityServer and csi.UnimplementedNodeServer from the Go package of the CSI
// specification.
//
// Every method must be idempotent, because calls are repeated after a failure or a restart. NodeUnpublishVolume must
// remove whatever NodePublishVolume created at TargetPath. A panic is recovered and returned as the call's error.
type Driver interface {
	spec.IdentityServer
	spec.NodeServer
}

// Info is the information that a driver reports about itself and its node.
type Info struct {
	Name       string
	NodeID     string            // the driver's ID for the node
	Topology   map[string]string // the node's topology, for volumes that are not accessible from every node
	MaxVolumes int64             // maximum number of attached volumes; zero if the driver reports no limit
}

// Capability is an optional capability of a driver's Node service.
type Capability = spec.NodeServiceCapability_RPC_Type

// Capabilities that callers need to check with [Drivers.Can].
const (
	CanExpand   = spec.NodeServiceCapability_RPC_EXPAND_VOLUME
	CanSetGroup = spec.NodeServiceCapability_RPC_VOLUME_MOUNT_GROUP
	CanTellSize = spec.NodeServiceCapability_RPC_GET_VOLUME_STATS
)

// connection is a connection to a driver that has identified itself.
type connection struct {
	info Info
	can  map[Capability]bool
	node spec.NodeClient
	end  func()
}

// connect queries a driver's identity. On failure, the caller still owns the connection.
func connect(ctx context.Context, name string, conn *grpc.ClientConn, end func()) (*connection, error) {
	c := &connection{can: map[Capability]bool{}, node: spec.NewNodeClient(conn), end: end}
	info, err := c.node.NodeGetInfo(ctx, &spec.NodeGetInfoRequest{})
	if err != nil {
		return nil, fmt.Errorf("driver %s: NodeGetInfo: %w", name, err)
	}
	if info.NodeId == "" {
		return nil, fmt.Errorf("driver %s: NodeGetInfo: want a node_id", name)
	}
	able, err := c.node.NodeGetCapabilities(ctx, &spec.NodeGetCapabilitiesRequest{})
	if err != nil {
		return nil, fmt.Errorf("driver %s: NodeGetCapabilities: %w", name, err)
	}
	for _, a := range able.Capabilities {
		c.can[a.GetRpc().GetType()] = true
	}
	c.info = Info{Name: name, NodeID: info.NodeId, Topology: info.AccessibleTopology.GetSegments(), MaxVolumes: info.MaxVolumesPerNode}
	return c, nil
}

// serve starts an in-memory server for an in-process driver. A panic becomes the call's error: otherwise it would crash the process, and
// any control plane in it.
func serve(name string, d Driver) (conn *grpc.ClientConn, end func(), err error) {
	l := memnet.Listen(name)
	server := grpc.NewServer(grpc.UnaryInterceptor(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (out any, err error) {
		defer func() {
			if p := recover(); p != nil {
				err = status.Errorf(codes.Internal, "it panicked: %v\n%s", p, debug.Stack())
			}
		}()
		return handle(ctx, req)
	}))
	spec.RegisterIdentityServer(server, d)
	spec.RegisterNodeServer(server, d)
	conn, err = grpc.NewClient("passthrough:///"+name, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.Dial(ctx) }))
	if err != nil {
		return nil, nil, err
	}
	var served sync.WaitGroup
	served.Go(func() { _ = server.Serve(l) })
	return conn, func() {
		_ = conn.Close() // calls in progress fail
		server.Stop()
		served.Wait()
	}, nil
}
