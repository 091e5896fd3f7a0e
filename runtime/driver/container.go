package driver

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	kruntime "github.com/keelson-dev/keelson/runtime"
)

// CreateContainer implements CRI. The driver is not called until the container starts.
func (r *Runtime) CreateContainer(ctx context.Context, sandboxID string, config *runtimeapi.ContainerConfig, _ *runtimeapi.PodSandboxConfig) (string, error) {
	switch {
	case config.GetMetadata().GetName() == "":
		return "", status.Error(codes.InvalidArgument, "container config has no metadata.name")
	case config.LogPath != "" && !filepath.IsLocal(config.LogPath):
		return "", status.Errorf(codes.InvalidArgument, "log path %q leaves the log directory", config.LogPath)
	case config.Stdin || config.Tty:
		return "", status.Errorf(codes.InvalidArgument, "runtime %s does not support stdin or tty: remove them from container %s", r.config.Name, config.Metadata.Name)
	case slices.ContainsFunc(config.Mounts, func(m *runtimeapi.Mount) bool { return m.Image != nil }):
		return "", status.Errorf(codes.InvalidArgument, "runtime %s does not support image volumes", r.config.Name)
	}
	c := containerRecord{ID: newID(), Config: proto.CloneOf(config), State: created, CreatedAt: time.Now().UnixNano()}
	err := r.withPod(ctx, sandboxID, func(p *pod) error {
		record := p.record.Load()
		if record.Stopped {
			return status.Errorf(codes.FailedPrecondition, "sandbox %s is not ready", sandboxID)
		}
		for _, other := range record.Containers {
			if m := config.Metadata; proto.Equal(other.Config.GetMetadata(), m) {
				return status.Errorf(codes.AlreadyExists, "container %s, attempt %d, exists with ID %s", m.Name, m.Attempt, other.ID)
			}
		}
		r.setOwner(c.ID, p) // before the event
		err := r.commit(p, c.ID, createdEvent, func(next *podRecord) { next.Containers = append(next.Containers, c) })
		if err != nil {
			r.setOwner(c.ID, nil)
		}
		return err
	})
	if err != nil {
		return "", err
	}
	return c.ID, nil
}

func (r *Runtime) setOwner(id string, p *pod) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p == nil {
		delete(r.owners, id)
	} else {
		r.owners[id] = p
	}
}

// StartContainer implements CRI. It calls Driver.Start.
func (r *Runtime) StartContainer(ctx context.Context, id string) error {
	return r.withContainer(ctx, id, func(p *pod, c *containerRecord) error {
		record := p.record.Load()
		if c.State != created || record.Stopped {
			return status.Errorf(codes.FailedPrecondition, "container %s is in state %s: only a created container in a ready sandbox can be started", id, c.State)
		}
		if err := r.commit(p, id, noEvent, func(next *podRecord) { next.container(id).Starting = true }); err != nil {
			return err
		}
		t, err := r.newTask(ctx, record, c, r.driver.Start)
		if err != nil {
			r.note(p, id, stoppedEvent, func(next *podRecord) {
				next.container(id).StartedAt = time.Now().UnixNano()
				next.container(id).exit(codeStartError, "StartError", err.Error())
			})
			return status.Errorf(codes.InvalidArgument, "start container: %v", err)
		}
		r.supervise(p, id, t)
		return nil
	})
}

// StopContainer implements CRI. It calls Task.Stop, and Task.Kill after timeout seconds.
func (r *Runtime) StopContainer(ctx context.Context, id string, timeout int64) error {
	var t *task
	err := r.withContainer(ctx, id, func(*pod, *containerRecord) error { // waits for a start that is under way
		t = r.task(id)
		return nil
	})
	if t == nil {
		return ignoreNotFound(err)
	}
	const year = 365 * 24 * 60 * 60 // a longer grace period could overflow
	return r.stop(ctx, t, time.Duration(min(timeout, year))*time.Second)
}

// RemoveContainer implements CRI. It kills a running container first.
func (r *Runtime) RemoveContainer(ctx context.Context, id string) error {
	return ignoreNotFound(r.withContainer(ctx, id, func(p *pod, _ *containerRecord) error {
		if t := r.task(id); t != nil {
			if err := r.stop(ctx, t, 0); err != nil {
				return err
			}
		}
		r.note(p, id, deletedEvent, func(next *podRecord) {
			next.Containers = slices.DeleteFunc(next.Containers, func(c containerRecord) bool { return c.ID == id })
		})
		r.setOwner(id, nil)
		return nil
	}))
}

// ReopenContainerLog implements CRI.
func (r *Runtime) ReopenContainerLog(ctx context.Context, id string) error {
	t, err := r.runningTask(ctx, id)
	if err != nil {
		return err
	}
	if err := t.log.Reopen(); err != nil {
		return status.Errorf(codes.Internal, "reopen the log of container %s: %v", id, err)
	}
	return nil
}

// ContainerStatus implements CRI.
func (r *Runtime) ContainerStatus(ctx context.Context, id string, _ bool) (*runtimeapi.ContainerStatusResponse, error) {
	record, c, err := r.findContainer(ctx, id)
	if err != nil {
		return nil, err
	}
	return &runtimeapi.ContainerStatusResponse{Status: record.containerStatus(c)}, nil
}

// ListContainers implements CRI.
func (r *Runtime) ListContainers(ctx context.Context, filter *runtimeapi.ContainerFilter) ([]*runtimeapi.Container, error) {
	records, err := r.records(ctx)
	var list []*runtimeapi.Container
	for _, record := range records {
		for _, c := range record.Containers {
			image := c.Config.GetImage()
			item := &runtimeapi.Container{Id: c.ID, PodSandboxId: record.ID, Metadata: c.Config.GetMetadata(), Image: image, ImageRef: image.GetImage(), ImageId: image.GetImage(),
				State: c.state(), CreatedAt: c.CreatedAt, Labels: c.Config.GetLabels(), Annotations: c.Config.GetAnnotations()}
			if kruntime.MatchContainer(filter, item) {
				list = append(list, proto.CloneOf(item))
			}
		}
	}
	return list, err
}

func (p *podRecord) containerStatuses() []*runtimeapi.ContainerStatus {
	statuses := make([]*runtimeapi.ContainerStatus, len(p.Containers))
	for i := range p.Containers {
		statuses[i] = p.containerStatus(&p.Containers[i])
	}
	return statuses
}

func (p *podRecord) containerStatus(c *containerRecord) *runtimeapi.ContainerStatus {
	image := c.Config.GetImage()
	s := &runtimeapi.ContainerStatus{
		Id: c.ID, Metadata: c.Config.GetMetadata(), State: c.state(),
		CreatedAt: c.CreatedAt, StartedAt: c.StartedAt, FinishedAt: c.FinishedAt,
		ExitCode: c.ExitCode, Reason: c.Reason, Message: c.Message, Image: image, ImageRef: image.GetImage(), ImageId: image.GetImage(),
		Labels: c.Config.GetLabels(), Annotations: c.Config.GetAnnotations(), Mounts: c.Config.GetMounts(),
	}
	if resources := c.Config.GetLinux().GetResources(); resources != nil {
		s.Resources = &runtimeapi.ContainerResources{Linux: resources}
	}
	if p.Config.LogDirectory != "" && c.Config.GetLogPath() != "" {
		s.LogPath = filepath.Join(p.Config.LogDirectory, c.Config.LogPath)
	}
	return proto.CloneOf(s)
}
