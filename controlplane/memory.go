package controlplane

import "github.com/keelson-dev/keelson/internal/host/memlimit"

// SoftMemoryLimit returns a soft memory limit for a process that runs a control plane: GOMEMLIMIT if it is set, and otherwise 7/8 of the
// cgroup's limit or the machine's memory. Keelson changes no process-wide setting, so call this in main, before New:
//
//	debug.SetMemoryLimit(controlplane.SoftMemoryLimit())
//
// Without a soft limit, Go lets garbage grow as large as the live heap. See docs/limits.md.
func SoftMemoryLimit() int64 { return memlimit.Soft() }
