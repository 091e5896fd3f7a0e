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

	"github.com/keelson-dev/keelson/internal/host/cgroupinfo"
	"github.com/keelson-dev/keelson/runtime/internal/cgroup"
)

// A container's cgroup is chosen by the agent, and is in the sandbox's state before the supervisor creates it. The supervisor removes it
// when the container can no longer run. If the supervisor dies first, the agent does.
const cgroupPrefix = "keelson-container-"

const reasonOOMKilled = "OOMKilled"

// createLimited creates a container whose limits are enforced, or fails with FailedPrecondition.
func (r *Runtime) createLimited(
	ctx context.Context, s *sandbox, state *podState, config *runtimeapi.ContainerConfig, cmd command,
) (id string, err error) {
	id = newID()
	if cmd.Cgroup, err = r.cgroupFor(ctx, state, id, config); err != nil {
		return "", err
	}
	return r.create(ctx, s, id, config, cmd)
}

// cgroupFor returns the cgroup that enforces the limits of a new container, or nil if it needs none.
func (r *Runtime) cgroupFor(ctx context.Context, state *podState, id string, config *runtimeapi.ContainerConfig) (*cgroup.Group, error) {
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

func hasLimits(config *runtimeapi.ContainerConfig) bool {
	limits, _ := cgroup.LimitsOf(config.GetLinux().GetResources()) // invalid ones were rejected
	return limits != cgroup.Limits{}
}

// withUnenforced returns a copy of a pod's container whose status says why its limits have no effect.
func withUnenforced(config *runtimeapi.ContainerConfig, cause error) *runtimeapi.ContainerConfig {
	config = cloneProto(config)
	if config.Annotations == nil {
		config.Annotations = map[string]string{}
	}
	config.Annotations[cgroupinfo.UnenforcedAnnotation] = status.Convert(cause).Message()
	return config
}

// resize applies new limits to a container of a pod, and returns its config. The limits of a unit cannot be changed.
func resize(c *containerState, resources *runtimeapi.LinuxContainerResources, unit bool) (*runtimeapi.ContainerConfig, error) {
	config := c.config()
	wanted, err := cgroup.LimitsOf(resources)
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "container %q: %v", c.ID, err)
	}
	current, _ := cgroup.LimitsOf(config.GetLinux().GetResources()) // invalid ones were rejected
	switch {
	case resources == nil, wanted == current, c.State == runtimeapi.ContainerState_CONTAINER_EXITED:
		return config, nil
	case unit, c.Cgroup != nil && c.State == runtimeapi.ContainerState_CONTAINER_CREATED: // the start sets the first limits again
		return nil, status.Errorf(codes.FailedPrecondition, "the enforced limits of container %q cannot be changed: create it again", c.ID)
	}

	all, err := c.Cgroup.Resize(wanted)
	if err != nil {
		return nil, status.Errorf(codes.FailedPrecondition, "change the limits of container %q: %v", config.Metadata.Name, err)
	}
	if _, known := config.Annotations[cgroupinfo.UnenforcedAnnotation]; !all && !known {
		return withUnenforced(config, errNotEnforced(config, errors.New("a new kind of limit applies from its next start"))), nil
	}
	return config, nil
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
