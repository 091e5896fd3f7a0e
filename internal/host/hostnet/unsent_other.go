//go:build !linux

package hostnet

import "syscall"

// LimitUnsent is a net.ListenConfig.Control. It does nothing on this system.
func LimitUnsent(_, _ string, _ syscall.RawConn) error { return nil }
