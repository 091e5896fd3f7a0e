package cri

import kruntime "github.com/keelson-dev/keelson/runtime"

// Capabilities implements runtime.Capable.
func (r *Runtime) Capabilities() kruntime.Capabilities {
	return kruntime.Capabilities{Limits: true, Outlives: true, Images: true, SandboxNetwork: true}
}
