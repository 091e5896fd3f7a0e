//go:build !linux

package deadpeer

import (
	"net"
	"time"
)

// Watch returns its argument.
func Watch(l net.Listener, _ time.Duration) net.Listener { return l }
