package confinement

import runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

// Apply sets Docker's defaults. A CRI runtime applies neither a seccomp profile nor masks unless it is asked to.
func Apply(security *runtimeapi.LinuxContainerSecurityContext) {
	security.Seccomp = &runtimeapi.SecurityProfile{ProfileType: runtimeapi.SecurityProfile_RuntimeDefault}
	security.ReadonlyPaths = []string{"/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"}
	security.MaskedPaths = []string{
		"/proc/acpi", "/proc/asound", "/proc/interrupts", "/proc/kcore", "/proc/keys", "/proc/latency_stats", "/proc/sched_debug",
		"/proc/scsi", "/proc/timer_list", "/proc/timer_stats", "/sys/devices/virtual/powercap", "/sys/firmware",
	}
}

// UnitAnnotation is "true" on the sandbox of a unit, as opposed to that of a pod. See "Units" in the documentation of runtime/process.
const UnitAnnotation = "runtime.keelson.dev/unit"
