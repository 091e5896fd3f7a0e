package csitest

import (
	"net"
	"sync"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
)

// Serve serves the Identity and Controller services of s and the Node service of n on l until stop is called. To serve
// the controller plugin on its own, pass a nil n.
func Serve(l net.Listener, s *Storage, n *Node) (stop func()) {
	server := grpc.NewServer()
	csi.RegisterIdentityServer(server, s)
	csi.RegisterControllerServer(server, s)
	if n != nil {
		csi.RegisterNodeServer(server, n)
	}
	var served sync.WaitGroup
	served.Go(func() { _ = server.Serve(l) })
	return func() {
		server.Stop()
		served.Wait()
	}
}

// Driver combines a [Storage] and a [Node] into an in-process driver for the kubelet.
type Driver struct {
	*Storage
	*Node
}
