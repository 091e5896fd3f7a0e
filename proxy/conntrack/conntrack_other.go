//go:build !linux

package conntrack

import "github.com/keelson-dev/keelson/proxy"

// Forget does nothing: kernel dataplanes exist only on Linux.
func Forget(func(proxy.Flow) bool) error { return nil }
