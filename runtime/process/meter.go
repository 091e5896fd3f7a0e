package process

import (
	"cmp"
	"context"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/internal/cgroup"
)

// ContainerUsage implements runtime.Meter. The values are those of the container's cgroup if it has one. Otherwise they are lower bounds:
// see "Usage" in the package's documentation.
func (r *Runtime) ContainerUsage(ctx context.Context, id string) (cpu time.Duration, peakMemoryBytes int64, err error) {
	s, c, err := r.owner(id)
	if err != nil {
		return 0, 0, err
	}
	live := c.Cgroup.Usage()
	if c.State == runtimeapi.ContainerState_CONTAINER_RUNNING && live.PeakMemory == 0 {
		all, err := r.usages(ctx, s)
		if err != nil {
			return 0, 0, err
		}
		live.CPU, live.PeakMemory = max(live.CPU, time.Duration(all[id].CPU)), int64(all[id].RSS)
		if _, c, err = r.owner(id); err != nil { // it may have exited meanwhile
			return 0, 0, err
		}
	}
	return max(live.CPU, time.Duration(c.CPU)), max(live.PeakMemory, c.PeakMemory), nil
}

func metered(config *runtimeapi.PodSandboxConfig) bool {
	return config.Annotations[kruntime.MeterAnnotation] == "true"
}

// sample records the usage of a container that is about to get a signal. The resource usage of its main process will lack that of the
// children that it does not live to wait for.
func (c *container) sample(main *launched) {
	if !metered(c.s.config) {
		return
	}
	now := c.s.host.usage(c.id, main)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sampled.CPU, c.sampled.RSS = max(c.sampled.CPU, now.CPU), max(c.sampled.RSS, now.RSS)
}

// finalUsage returns what a container has used, once its processes are gone. survived counts the OOM kills from before a request to
// stop, which were not the cause of the exit.
func (c *container) finalUsage(main *launched) (u cgroup.Usage, survived int64) {
	u = c.command.Cgroup.Usage()
	c.mu.Lock()
	defer c.mu.Unlock()
	u.CPU = cmp.Or(u.CPU, time.Duration(max(main.cpu, c.sampled.CPU)))
	u.PeakMemory = cmp.Or(u.PeakMemory, max(main.peakMemory, int64(c.sampled.RSS)))
	return u, c.survivedOOMKills
}

// recordUsage completes the state of a container whose exit code and reason are set.
func (c *containerState) recordUsage(u cgroup.Usage, survived int64) {
	c.CPU, c.PeakMemory, c.OOMKills = uint64(u.CPU), u.PeakMemory, u.OOMKills
	if u.OOMKills > survived && c.ExitCode != 0 {
		c.Reason = reasonOOMKilled
	}
}
