package process

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// pollTime is how often the end of a supervisor that is about to end is looked for.
const pollTime = 5 * time.Millisecond

// killTimeout limits the wait for killed processes, which may be stuck in the kernel.
const killTimeout = 4 * time.Second

// follow keeps the sandbox's state as its supervisor tells it, until the runtime closes or the supervisor ends. l is nil if
// the supervisor has not answered yet.
func (r *Runtime) follow(s *sandbox, l *link, state *podState) {
	s.mu.Lock()
	s.link = l
	s.mu.Unlock()
	r.apply(s, state)
	r.mu.Lock()
	if r.closed {
		r.mu.Unlock()
		if l != nil {
			l.conn.close()
		}
		return
	}
	r.wait.Add(1)
	r.mu.Unlock()
	go func() {
		defer r.wait.Done()
		if l == nil {
			l = r.reconnect(s)
		}
		for l != nil {
			l.read(func(state *podState) { r.apply(s, state) })
			l = r.reconnect(s)
		}
	}()
}

// reconnect finds out why a connection ended. It returns nil when there is nobody to connect to any more.
func (r *Runtime) reconnect(s *sandbox) *link {
	s.mu.Lock()
	s.link = nil
	s.mu.Unlock()
	r.mu.Lock()
	local := r.local[s.id]
	r.mu.Unlock()
	if local != nil {
		select {
		case <-local.ended:
			local.wait.Wait()
		case <-r.closing:
			return nil
		}
		r.apply(s, local.snapshot())
		r.bury(s)
		return nil
	}
	for !r.isClosed() {
		lock, free, err := lockDir(s.dir)
		if err == nil && free {
			lock.Close()
			if state, err := readState(s.dir); err == nil {
				r.apply(s, state)
			}
			r.bury(s)
			return nil
		}
		ctx, cancel := context.WithTimeout(context.Background(), connectTimeout)
		l, state, err := connect(ctx, s.dir)
		cancel()
		if err == nil {
			s.mu.Lock()
			s.link = l
			s.mu.Unlock()
			if r.isClosed() {
				l.conn.close()
			}
			r.apply(s, state)
			return l
		}
		select {
		case <-time.After(pollTime):
		case <-r.closing:
		}
	}
	return nil
}

// bury ends what a supervisor left behind, and declares the sandbox dead.
func (r *Runtime) bury(s *sandbox) {
	state, _ := s.snapshot()
	if state.Supervisor.PID != os.Getpid() {
		collectEnded(state.Supervisor)
	}
	for state.Supervisor.PID != os.Getpid() && alive(state.Supervisor) { // it has let go of its files but not of its processes
		select {
		case <-time.After(pollTime):
		case <-r.closing:
			return
		}
	}
	state = state.clone()
	changed := false
	for i := range state.Containers {
		c := &state.Containers[i]
		if c.State != runtimeapi.ContainerState_CONTAINER_RUNNING {
			continue
		}
		killLeftover(c.Process)
		// The init process is reaped after all others of the container.
		for end := time.Now().Add(killTimeout); c.Init.PID > 0 && identify(c.Init.PID) == c.Init && time.Now().Before(end); {
			time.Sleep(pollTime)
		}
		if tethered(s.config) && !state.Isolation.Shared {
			new(host).killAll(c.ID, nil, false)
		}
		changed = true
		c.State, c.FinishedAt = runtimeapi.ContainerState_CONTAINER_EXITED, time.Now().UnixNano()
		c.ExitCode, c.Reason, c.Message = 137, "Error", "the supervisor of the sandbox ended, and its processes with it"
		c.recordUsage(c.Cgroup.Usage(), 0)
	}
	_ = r.removeCgroups(state) // RemovePodSandbox tries again
	r.cutTether(s)
	if changed {
		r.log.Warn("a supervisor ended while containers ran", zap.String("sandbox", s.id), zap.String("pod", sandboxName(s.config.Metadata)))
		state.Revision++
		if err := writeRecord(filepath.Join(s.dir, stateFile), state); err != nil {
			r.log.Warn("state of a dead sandbox is not on disk", zap.String("sandbox", s.id), zap.Error(err))
		}
	}
	s.mu.Lock()
	first := !s.dead
	s.dead = true
	s.mu.Unlock()
	if !first {
		return
	}
	r.apply(s, state)
	r.publish(s, runtimeapi.ContainerEventType_CONTAINER_STOPPED_EVENT, s.id)
	close(s.gone)
}

// apply takes over a state if it is newer, and tells the readers of events what is different.
func (r *Runtime) apply(s *sandbox, state *podState) {
	s.mu.Lock()
	old := s.state
	if state.Revision <= old.Revision {
		s.mu.Unlock()
		return
	}
	s.state = state
	s.mu.Unlock()
	for _, c := range state.Containers {
		before := old.container(c.ID)
		if before == nil {
			r.publish(s, runtimeapi.ContainerEventType_CONTAINER_CREATED_EVENT, c.ID)
		}
		if c.StartedAt != 0 && c.Reason != "StartError" && (before == nil || before.StartedAt == 0) {
			r.publish(s, runtimeapi.ContainerEventType_CONTAINER_STARTED_EVENT, c.ID)
		}
		if c.FinishedAt != 0 && (before == nil || before.FinishedAt == 0) {
			r.publish(s, runtimeapi.ContainerEventType_CONTAINER_STOPPED_EVENT, c.ID)
		}
	}
	for _, c := range old.Containers {
		if state.container(c.ID) == nil {
			r.publish(s, runtimeapi.ContainerEventType_CONTAINER_DELETED_EVENT, c.ID)
		}
	}
}

func (r *Runtime) publish(s *sandbox, kind runtimeapi.ContainerEventType, id string) {
	if !r.feed.Watched() {
		return
	}
	r.feed.Publish(&runtimeapi.ContainerEventResponse{
		ContainerId: id, ContainerEventType: kind, CreatedAt: time.Now().UnixNano(),
		PodSandboxStatus: s.status(), ContainersStatuses: s.containerStatuses(),
	})
}

// ask sends a request to the sandbox's supervisor. When it returns the agent's state shows what the request did.
func (r *Runtime) ask(ctx context.Context, s *sandbox, q request) (*reply, error) {
	if err := ctx.Err(); err != nil {
		return nil, status.FromContextError(err).Err()
	}
	s.mu.Lock()
	l, dead := s.link, s.dead
	s.mu.Unlock()
	if dead {
		return nil, status.Errorf(codes.FailedPrecondition, "sandbox %s has ended", s.id)
	} else if l == nil {
		return nil, status.Errorf(codes.Unavailable, "the supervisor of sandbox %s is not connected", s.id)
	}
	return l.call(ctx, q)
}

// askToStop is ask for a request that the supervisor's exit fulfills too, in which case it reports that the sandbox has ended.
func (r *Runtime) askToStop(ctx context.Context, s *sandbox, q request) (ended bool, err error) {
	_, err = r.ask(ctx, s, q)
	mayHaveExited := status.Code(err) == codes.Unavailable || s.isDead()
	if err == nil || !mayHaveExited {
		return false, err
	}

	// A supervisor closes its connections before it exits, so it looks unreachable until the sandbox is buried.
	select {
	case <-s.gone:
		return true, nil
	case <-ctx.Done():
		return false, status.FromContextError(ctx.Err()).Err()
	case <-r.closing:
	case <-time.After(connectTimeout):
	}
	return false, err
}
