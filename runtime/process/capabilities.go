package process

import kruntime "github.com/keelson-dev/keelson/runtime"

// Capabilities implements runtime.CapabilityReporter. Outlives and Tethers need supervisors: see [Main] and Config.InProcess.
// For EnforcesLimits, see "Limits" in the package's documentation.
func (r *Runtime) Capabilities() kruntime.Capabilities {
	return kruntime.Capabilities{EnforcesLimits: true, Outlives: !r.inProcess(), Tethers: !r.inProcess()}
}
