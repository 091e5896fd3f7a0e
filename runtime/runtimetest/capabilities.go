package runtimetest

import (
	"context"
	"time"

	kruntime "github.com/keelson-dev/keelson/runtime"
)

// Capabilities implements runtime.CapabilityReporter. The fake has those of containerd. Close stops it, as if containerd had stopped.
// To keep it running beyond an agent that closes its runtime, embed it in a type whose Close does nothing.
func (r *Runtime) Capabilities() kruntime.Capabilities {
	return kruntime.Capabilities{EnforcesLimits: true, Outlives: true, Images: true, SandboxNetwork: true}
}

// ContainerUsage implements runtime.Meter, with the values of the container's [Behavior].
func (r *Runtime) ContainerUsage(ctx context.Context, id string) (cpu time.Duration, peakMemoryBytes int64, err error) {
	leave, err := r.enter(ctx, Call{Method: "ContainerUsage", Container: id})
	if err != nil {
		return 0, 0, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	c, err := r.find(id)
	if err != nil {
		return 0, 0, err
	}
	return c.behavior.CPU, c.behavior.PeakMemoryBytes, leave(nil)
}
