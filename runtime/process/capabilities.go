package process

import kruntime "github.com/keelson-dev/keelson/runtime"

// Capabilities implements runtime.Capable. Outlives and Tethers need supervisors: see [Main] and Config.InProcess.
func (r *Runtime) Capabilities() kruntime.Capabilities {
	return kruntime.Capabilities{Limits: r.config.EnforceLimits, Outlives: !r.inProcess(), Tethers: !r.inProcess()}
}
