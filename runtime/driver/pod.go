package driver

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

const (
	createdEvent = runtimeapi.ContainerEventType_CONTAINER_CREATED_EVENT
	startedEvent = runtimeapi.ContainerEventType_CONTAINER_STARTED_EVENT
	stoppedEvent = runtimeapi.ContainerEventType_CONTAINER_STOPPED_EVENT
	deletedEvent = runtimeapi.ContainerEventType_CONTAINER_DELETED_EVENT
	noEvent      = runtimeapi.ContainerEventType(-1)
)

// pod is a sandbox. Readers load its record and take no lock.
type pod struct {
	record  atomic.Pointer[podRecord]
	busy    mutex // held by a call that changes the pod, also while it waits for the driver
	saving  mutex // held while the record is replaced, which a task's exit does without busy
	removed bool  // guarded by busy
}

func newPod(record *podRecord) *pod {
	p := &pod{busy: make(mutex, 1), saving: make(mutex, 1)}
	p.record.Store(record)
	return p
}

// mutex is a lock whose wait can be canceled, and does not stop virtual time.
type mutex chan struct{}

func (m mutex) lock(ctx context.Context) error {
	select {
	case m <- struct{}{}:
		return nil
	case <-ctx.Done():
		return contextError(ctx)
	}
}

func (m mutex) unlock() { <-m }

// commit saves a change and publishes it. If it cannot be saved, nothing changes.
func (r *Runtime) commit(p *pod, id string, event runtimeapi.ContainerEventType, change func(*podRecord)) error {
	return r.replace(p, id, event, change, false)
}

// note records a change that has already happened. It takes effect even if it cannot be saved, so that a full disk hides no exit and keeps
// no pod from being removed.
func (r *Runtime) note(p *pod, id string, event runtimeapi.ContainerEventType, change func(*podRecord)) {
	if err := r.replace(p, id, event, change, true); err != nil {
		r.config.Logger.Warn("the state of a pod is kept in memory only", zap.Error(err))
	}
}

func (r *Runtime) replace(p *pod, id string, event runtimeapi.ContainerEventType, change func(*podRecord), force bool) error {
	p.saving <- struct{}{}
	defer p.saving.unlock()
	next := *p.record.Load()
	next.Containers = slices.Clone(next.Containers)
	change(&next)
	err := r.save(&next)
	if err == nil || force {
		p.record.Store(&next)
		r.publish(&next, id, event)
	}
	return err
}

func (r *Runtime) publish(record *podRecord, id string, event runtimeapi.ContainerEventType) {
	if event != noEvent && r.feed.Watched() {
		r.feed.Publish(&runtimeapi.ContainerEventResponse{ContainerId: id, ContainerEventType: event, CreatedAt: time.Now().UnixNano(),
			PodSandboxStatus: record.status(), ContainersStatuses: record.containerStatuses()})
	}
}

// findPod returns a sandbox by its ID.
func (r *Runtime) findPod(ctx context.Context, id string) (*pod, error) {
	return r.lookUp(ctx, r.pods, "sandbox", id)
}

// findContainer returns the records of a container's sandbox and of the container.
func (r *Runtime) findContainer(ctx context.Context, id string) (*podRecord, *containerRecord, error) {
	p, err := r.lookUp(ctx, r.owners, "container", id)
	if err != nil {
		return nil, nil, err
	}
	record := p.record.Load()
	if c := record.container(id); c != nil {
		return record, c, nil
	}
	return nil, nil, notFound("container", id)
}

func (r *Runtime) lookUp(ctx context.Context, index map[string]*pod, what, id string) (*pod, error) {
	if err := r.available(ctx); err != nil {
		return nil, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if p := index[id]; p != nil {
		return p, nil
	}
	return nil, notFound(what, id)
}

// withPod calls f while it holds the busy lock of a sandbox.
func (r *Runtime) withPod(ctx context.Context, id string, f func(*pod) error) error {
	p, err := r.findPod(ctx, id)
	if err != nil {
		return err
	}
	if err := p.busy.lock(ctx); err != nil {
		return err
	}
	defer p.busy.unlock()
	if err := r.available(ctx); err != nil {
		return err
	}
	if p.removed {
		return notFound("sandbox", id)
	}
	return f(p)
}

// withContainer calls f while it holds the busy lock of a container's sandbox.
func (r *Runtime) withContainer(ctx context.Context, id string, f func(*pod, *containerRecord) error) error {
	record, _, err := r.findContainer(ctx, id)
	if err != nil {
		return err
	}
	return r.withPod(ctx, record.ID, func(p *pod) error {
		if c := p.record.Load().container(id); c != nil {
			return f(p, c)
		}
		return notFound("container", id)
	})
}

// records returns the records of all sandboxes, oldest first.
func (r *Runtime) records(ctx context.Context) ([]*podRecord, error) {
	if err := r.available(ctx); err != nil {
		return nil, err
	}
	r.mu.Lock()
	all := make([]*podRecord, 0, len(r.pods))
	for p := range maps.Values(r.pods) {
		all = append(all, p.record.Load())
	}
	r.mu.Unlock()
	slices.SortFunc(all, func(a, b *podRecord) int {
		return cmp.Or(cmp.Compare(a.CreatedAt, b.CreatedAt), cmp.Compare(a.ID, b.ID))
	})
	return all, nil
}

func notFound(what, id string) error {
	return status.Errorf(codes.NotFound, "%s %q not found", what, id)
}

// ignoreNotFound makes stopping and removing idempotent.
func ignoreNotFound(err error) error {
	if status.Code(err) == codes.NotFound {
		return nil
	}
	return err
}
