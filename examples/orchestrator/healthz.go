package main

import (
	"net"
	"net/netip"

	"go.uber.org/zap"
)

// healthzAddress returns the address of --healthz. The default yields to a process that already uses the port, such as kube-proxy.
func healthzAddress(at netip.AddrPort, given bool, log *zap.Logger) netip.AddrPort {
	if given {
		return at
	}
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(at))
	if err == nil {
		err = l.Close()
	}
	if err != nil {
		log.Warn("load balancers get no health check from this node: choose another address with --healthz", zap.Error(err))
		return netip.AddrPort{}
	}
	return at
}
