package process

import kruntime "github.com/keelson-dev/keelson/runtime"

// Capabilities implements runtime.Capable. Containers outlive this process only if it has called [Main].
func (r *Runtime) Capabilities() kruntime.Capabilities {
	return kruntime.Capabilities{Limits: r.config.EnforceLimits, Outlives: !r.inProcess(), Tethers: true}
}
