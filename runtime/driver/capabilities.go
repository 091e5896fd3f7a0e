package driver

import kruntime "github.com/keelson-dev/keelson/runtime"

// Capabilities implements runtime.CapabilityReporter. The tasks of a [Recoverer] outlive this process, and all others must exit with it.
func (r *Runtime) Capabilities() kruntime.Capabilities {
	_, recovers := r.driver.(Recoverer)
	return kruntime.Capabilities{EnforcesLimits: r.config.EnforcesLimits, Outlives: recovers, Tethers: !recovers}
}
