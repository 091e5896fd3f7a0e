package kubelet

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// unitProperty is a property of a systemd unit, with its D-Bus type signature.
type unitProperty struct{ name, kind, value string }

// properties returns the limits as systemd properties; see org.freedesktop.systemd1(5).
func (l *cgroupLimits) properties() []unitProperty {
	or := func(n, scale int64) string {
		if n == 0 {
			return strconv.FormatUint(math.MaxUint64, 10) // infinity
		}
		return strconv.FormatInt(n*scale, 10)
	}
	return []unitProperty{
		{"CPUWeight", "t", strconv.FormatInt(l.weight(), 10)},
		{"CPUQuotaPerSecUSec", "t", or(l.quota, 1000000/cpuPeriodMicro)},
		{"MemoryMax", "t", or(l.memory, 1)},
		{"TasksMax", "t", or(l.pids, 1)},
	}
}

// roundCPU rounds a CPU limit up to a whole percent, as runc does for each container under systemd (opencontainers/cgroups, addCPUQuota).
// Cgroup v1 rejects a container whose quota exceeds that of its pod.
func roundCPU(limits corev1.ResourceList) corev1.ResourceList {
	const percent = 10 // millicores
	cpu := limits.Cpu().MilliValue()
	if cpu%percent == 0 {
		return limits
	}
	limits = maps.Clone(limits)
	limits[corev1.ResourceCPU] = *resource.NewMilliQuantity(cpu+percent-cpu%percent, resource.DecimalSI)
	return limits
}

// setUnit asks systemd to create or update the slice. systemd owns the cgroups of its units, and would undo another process's writes.
func (g *cgroup) setUnit(ctx context.Context, l cgroupLimits, withMemory bool) error {
	properties := slices.DeleteFunc(l.properties(), func(p unitProperty) bool { return p.name == "MemoryMax" && !withMemory })
	args := []string{strconv.Itoa(len(properties))}
	for _, p := range properties {
		args = append(args, p.name, p.kind, p.value)
	}
	unit := sliceName(g.names)
	var started error
	if len(g.dirs()) == 0 {
		if started = manageUnit(ctx, "StartTransientUnit", "ssa(sv)a(sa(sv))", slices.Concat([]string{unit, "replace"}, args, []string{"0"})...); started == nil {
			return nil
		}
		// The unit may exist while its cgroup does not yet.
	}
	if err := manageUnit(ctx, "SetUnitProperties", "sba(sv)", slices.Concat([]string{unit, "true"}, args)...); err != nil {
		return errors.Join(started, err)
	}
	return nil
}

// manageUnit calls a method of systemd's manager.
func manageUnit(ctx context.Context, method, signature string, args ...string) error {
	const manager = "org.freedesktop.systemd1"
	call := append([]string{"--quiet", "call", manager, "/org/freedesktop/systemd1", manager + ".Manager", method, signature}, args...)
	out, err := exec.CommandContext(ctx, "busctl", call...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("systemd: %s %s: %w: %s", method, args[0], err, strings.TrimSpace(string(out)))
	}
	return nil
}
