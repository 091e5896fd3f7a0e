package process

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/runtime/internal/cgroup"
)

// A container's cgroup is chosen by the agent, and is in the sandbox's state before the supervisor creates it. The supervisor removes it
// when the container can no longer run. If the supervisor dies first, the agent does.
const cgroupPrefix = "keelson-container-"

const reasonOOMKilled = "OOMKilled"

// cgroupFor returns the cgroup that enforces the limits of a new container, or nil if it needs none.
func (r *Runtime) cgroupFor(ctx context.Context, state *podState, id string, config *runtimeapi.ContainerConfig) (*cgroup.Group, error) {
	if !r.config.EnforceLimits {
		return nil, nil
	}
	limits, err := cgroup.LimitsOf(config.GetLinux().GetResources())
	switch {
	case err != nil:
		return nil, status.Errorf(codes.InvalidArgument, "container %q: %v", config.Metadata.Name, err)
	case limits == cgroup.Limits{}:
		return nil, nil
	case !state.Cgroups:
		return nil, status.Errorf(codes.FailedPrecondition,
			"container %q has limits, but its sandbox is from a release that cannot enforce them: create the pod again",
			config.Metadata.Name)
	}
	group, err := r.delegation.Child(ctx, cgroupPrefix+id, limits)
	if err != nil {
		return nil, errNotEnforced(config, err)
	}
	return group, nil
}

func errNotEnforced(config *runtimeapi.ContainerConfig, cause error) error {
	return status.Errorf(codes.FailedPrecondition, "cannot enforce the limits of container %q: %v", config.GetMetadata().GetName(), cause)
}

// checkResize rejects new limits that would have to be enforced.
func (r *Runtime) checkResize(c *containerState, resources *runtimeapi.LinuxContainerResources) error {
	if resources == nil || (!r.config.EnforceLimits && c.Cgroup == nil) {
		return nil
	}
	wanted, err := cgroup.LimitsOf(resources)
	if err != nil {
		return status.Errorf(codes.InvalidArgument, "container %q: %v", c.ID, err)
	}
	var enforced cgroup.Limits
	if c.Cgroup != nil {
		enforced = c.Cgroup.Limits
	}
	if wanted != enforced {
		return status.Errorf(codes.FailedPrecondition, "the enforced limits of container %q cannot be changed: create it again", c.ID)
	}
	return nil
}

// createCgroup creates the cgroup of a container that is in the sandbox's state. If it cannot, the container is removed.
func (c *container) createCgroup() error {
	if c.command.Cgroup == nil {
		return nil
	}
	err := c.command.Cgroup.Create()
	if err == nil {
		return nil
	}
	_ = c.remove() // it fails only if the state is not saved
	return errNotEnforced(c.config, err)
}

// removeCgroups removes the cgroups that a dead supervisor has left, and kills the processes in them. After an error, the caller must
// keep the state for another try. A lack of permission would last, so it is only logged.
func (r *Runtime) removeCgroups(state *podState) (failed error) {
	for _, c := range state.Containers {
		err := c.Cgroup.Remove()
		if err == nil {
			continue
		}
		r.log.Warn("failed to remove the cgroup of a container", zap.String("container", c.ID), zap.Error(err))
		if !errors.Is(err, fs.ErrPermission) {
			failed = fmt.Errorf("remove the cgroup of container %s: %w", c.ID, err)
		}
	}
	return failed
}
