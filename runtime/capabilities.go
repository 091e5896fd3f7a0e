package runtime

import (
	"context"
	"time"
)

// CapabilityReporter is an optional interface of a Runtime. A Runtime that does not implement it has the zero [Capabilities].
type CapabilityReporter interface {
	Capabilities() Capabilities
}

// Capabilities describes the behavior of a runtime that CRI leaves unspecified.
type Capabilities struct {
	// EnforcesLimits means that the runtime enforces the limits of a container, or fails to create it. Those are CpuQuota, CpuPeriod,
	// MemoryLimitInBytes and Unified["pids.max"] of its LinuxContainerResources. The process runtime makes an exception for
	// pods.
	EnforcesLimits bool

	// Outlives means that containers keep running after Close and after a crash of this process, and that the next Runtime finds them.
	Outlives bool

	// Tethers means that the containers of a sandbox with [TetherAnnotation] are killed as soon as this process dies.
	Tethers bool

	// Images means that images are stored on the machine, so that pulling one takes time and removing one frees space.
	Images bool

	// SandboxNetwork means that a sandbox can have a network namespace of its own.
	SandboxNetwork bool
}

// TetherAnnotation is "true" on a sandbox that must not outlive the process that has created it. See Capabilities.Tethers.
const TetherAnnotation = "runtime.keelson.dev/tethered"

// MeterAnnotation is "true" on a sandbox with one container whose usage a [Meter] should report.
const MeterAnnotation = "runtime.keelson.dev/metered"

// Meter is an optional interface of a Runtime. Unlike CRI's statistics, it also covers a container that has exited.
type Meter interface {
	// ContainerUsage returns the CPU time and the peak memory that a container has used. Either is 0 if it is unknown. Call it before the
	// container's sandbox is stopped.
	ContainerUsage(ctx context.Context, containerID string) (cpu time.Duration, peakMemoryBytes int64, err error)
}
