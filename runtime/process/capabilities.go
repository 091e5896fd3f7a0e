package process

import kruntime "github.com/keelson-dev/keelson/runtime"

// Capabilities implements runtime.CapabilityReporter. Outlives and Tethers need supervisors: see [Main] and Config.InProcess.
func (r *Runtime) Capabilities() kruntime.Capabilities {
	return kruntime.Capabilities{EnforcesLimits: r.config.EnforceLimits, Outlives: !r.inProcess(), Tethers: !r.inProcess()}
}
