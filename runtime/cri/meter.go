package cri

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/internal/cgroup"
)

// ContainerUsage implements runtime.Meter, from the cgroup of the container's sandbox. The usage is unknown if that has none: see
// "Limits and usage" in the package's documentation.
func (r *Runtime) ContainerUsage(ctx context.Context, id string) (cpu time.Duration, peakMemoryBytes int64, err error) {
	containers, err := r.ListContainers(ctx, &runtimeapi.ContainerFilter{Id: id})
	if err != nil {
		return 0, 0, err
	}
	if id == "" || len(containers) == 0 {
		return 0, 0, status.Errorf(codes.NotFound, "container %q not found", id)
	}
	parent, found, err := r.parentOf(ctx, containers[0].PodSandboxId)
	if !found {
		return 0, 0, err
	}
	used := parent.Usage()
	return used.CPU, used.PeakMemory, nil
}

// parentKey identifies a sandbox before it has an ID. The parent follows from it, and never from an annotation, which a pod could forge.
func (r *Runtime) parentKey(m *runtimeapi.PodSandboxMetadata) string {
	return fmt.Sprintf("%q %q %q %q %d", r.socket, m.GetNamespace(), m.GetName(), m.GetUid(), m.GetAttempt())
}

func (r *Runtime) parentOf(ctx context.Context, sandboxID string) (parent cgroup.Parent, found bool, err error) {
	response, err := r.PodSandboxStatus(ctx, sandboxID, false)
	if err != nil {
		return parent, false, err
	}
	parent, found = cgroup.FindParent(r.cgroupRoot, r.parentKey(response.GetStatus().GetMetadata()))
	return parent, found, nil
}

func needsParent(config *runtimeapi.PodSandboxConfig) bool {
	return config.GetAnnotations()[kruntime.MeterAnnotation] == "true" && config.GetLinux().GetCgroupParent() == ""
}

func withParent(config *runtimeapi.PodSandboxConfig, path string) *runtimeapi.PodSandboxConfig {
	config = proto.CloneOf(config)
	if config.Linux == nil {
		config.Linux = &runtimeapi.LinuxPodSandboxConfig{}
	}
	config.Linux.CgroupParent = path
	return config
}

// runMetered runs a sandbox in a parent of its own. If this process cannot manage one, the sandbox shares the driver's.
func (r *Runtime) runMetered(ctx context.Context, config *runtimeapi.PodSandboxConfig, handler string) (string, error) {
	driver, err := r.cgroupDriver(ctx)
	if err != nil {
		return "", err
	} else if driver == "" {
		return r.runSandbox(ctx, config, handler)
	}
	parent := cgroup.NewParent(r.cgroupRoot, driver, r.parentKey(config.Metadata))
	if r.socket == "" {
		err = errors.New("the runtime may be on another machine")
	} else {
		err = parent.Prepare(ctx)
	}
	if err != nil {
		r.log.Debug("the usage of a sandbox will be unknown", zap.String("sandbox", config.GetMetadata().GetName()), zap.Error(err))
		return r.runSandbox(ctx, withParent(config, string(driver)), handler)
	}
	id, err := r.runSandbox(ctx, withParent(config, parent.Path()), handler)
	if err != nil && ctx.Err() == nil { // otherwise the runtime may still be creating it
		r.removeParent(ctx, parent)
	}
	return id, err
}

// placeContainer adapts a request to the parent that runMetered has chosen. The runtime takes the parent from each request.
func (r *Runtime) placeContainer(ctx context.Context, q *runtimeapi.CreateContainerRequest) error {
	name := q.Config.GetMetadata().GetName()
	processes, err := cgroup.ProcessLimit(q.Config.GetLinux().GetResources())
	if err != nil {
		return status.Errorf(codes.InvalidArgument, "container %q: %v", name, err)
	}
	_, limited := q.Config.GetLinux().GetResources().GetUnified()[cgroup.ProcessesKey]
	metered := needsParent(q.SandboxConfig)
	if !metered && !limited {
		return nil
	}
	driver, err := r.cgroupDriver(ctx)
	if err != nil || driver == "" {
		return err
	}
	parent := cgroup.NewParent(r.cgroupRoot, driver, r.parentKey(q.SandboxConfig.GetMetadata()))
	own := metered && parent.InUse()
	if own {
		q.SandboxConfig = withParent(q.SandboxConfig, parent.Path())
	} else if metered {
		q.SandboxConfig = withParent(q.SandboxConfig, string(driver))
	}
	if !limited || r.socket == "" || !cgroup.IsV1(r.cgroupRoot) {
		return nil // runc enforces the limit, or fails to start the container
	}
	q.Config = proto.CloneOf(q.Config)
	delete(q.Config.Linux.Resources.Unified, cgroup.ProcessesKey)
	if len(q.Config.Linux.Resources.Unified) == 0 {
		q.Config.Linux.Resources.Unified = nil
	}
	switch {
	case processes == 0:
	case !metered:
		err = fmt.Errorf("with cgroup v1, its sandbox needs the annotation %s and no cgroup parent", kruntime.MeterAnnotation)
	case !own:
		err = errors.New("with cgroup v1, this process must manage a cgroup for its sandbox: run it as root on the host, or use cgroup v2")
	default:
		err = parent.LimitProcesses(ctx, processes)
	}
	if err != nil {
		return status.Errorf(codes.FailedPrecondition, "cannot enforce the process limit of container %q: %v", name, err)
	}
	return nil
}

// removeWithParent removes a sandbox, then its parent, and then all parents that crashes have left behind.
func (r *Runtime) removeWithParent(ctx context.Context, id string, all []cgroup.Parent) error {
	parent, found, _ := r.parentOf(ctx, id) // if that fails, the parent becomes an orphan
	if err := r.removeSandbox(ctx, id); err != nil {
		return err
	}
	if found {
		r.removeParent(ctx, parent)
	}
	for _, other := range all {
		if other != parent && other.Orphaned(time.Now()) {
			r.removeParent(ctx, other)
		}
	}
	return nil
}

func (r *Runtime) removeParent(ctx context.Context, parent cgroup.Parent) {
	if err := parent.Remove(ctx); err != nil {
		r.log.Debug("failed to remove the cgroup of a sandbox", zap.String("cgroup", parent.Path()), zap.Error(err))
	}
}

// cgroupDriver asks the runtime each time, since it may have been reconfigured. The result is empty if the runtime does not report it.
func (r *Runtime) cgroupDriver(ctx context.Context) (cgroup.Driver, error) {
	config, err := r.RuntimeConfig(ctx)
	switch {
	case status.Code(err) == codes.Unimplemented: // containerd before 2.0
		response, err := r.Status(ctx, true)
		return containerdDriver(response.GetInfo()["config"]), err
	case err != nil || config.GetLinux() == nil:
		return "", err
	case config.Linux.CgroupDriver == runtimeapi.CgroupDriver_SYSTEMD:
		return cgroup.Systemd, nil
	}
	return cgroup.Cgroupfs, nil
}

func containerdDriver(config string) cgroup.Driver {
	var c struct {
		Containerd struct {
			DefaultRuntimeName string
			Runtimes           map[string]struct{ Options struct{ SystemdCgroup bool } }
		}
		SystemdCgroup bool
	}
	switch err := json.Unmarshal([]byte(config), &c); {
	case err != nil:
		return ""
	case c.SystemdCgroup || c.Containerd.Runtimes[c.Containerd.DefaultRuntimeName].Options.SystemdCgroup:
		return cgroup.Systemd
	case c.Containerd.DefaultRuntimeName != "":
		return cgroup.Cgroupfs
	}
	return ""
}
