//go:build !linux

package hostnet

import "net/netip"

func ipsWithoutNetlink() []netip.Addr { return nil }

func defaultRouteIP() netip.Addr { return netip.Addr{} }
