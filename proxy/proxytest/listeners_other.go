//go:build !linux

package proxytest

import "net/netip"

// listensAt can tell only on Linux.
func listensAt(netip.AddrPort) bool { return false }
