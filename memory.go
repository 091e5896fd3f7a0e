package keelson

import "github.com/keelson-dev/keelson/controlplane"

// SoftMemoryLimit is [controlplane.SoftMemoryLimit]. Call it in main, before New:
//
//	debug.SetMemoryLimit(keelson.SoftMemoryLimit())
func SoftMemoryLimit() int64 { return controlplane.SoftMemoryLimit() }
