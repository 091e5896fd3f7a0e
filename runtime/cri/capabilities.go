package cri

import kruntime "github.com/keelson-dev/keelson/runtime"

// Capabilities implements runtime.CapabilityReporter.
func (r *Runtime) Capabilities() kruntime.Capabilities {
	return kruntime.Capabilities{EnforcesLimits: true, Outlives: true, Images: true, SandboxNetwork: true}
}
