package process

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/rungroup"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

// A tether is a pipe that carries no data. Only the agent has its write end, so the supervisor reads the end of the file as soon as the
// agent closes it or dies. Unlike the control connection, it exists before the supervisor does, and no later agent can take it over.

func tethered(config *runtimeapi.PodSandboxConfig) bool {
	return config.Annotations[kruntime.TetherAnnotation] == "true"
}

// newTether returns the supervisor's end of a sandbox's tether, or nil if the sandbox needs none.
func (r *Runtime) newTether(s *sandbox) (*os.File, error) {
	if !tethered(s.config) {
		return nil, nil
	}
	theirs, ours, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	closed := r.closed
	if !closed {
		r.tethers[s] = ours
	}
	r.mu.Unlock()
	if closed {
		return nil, errors.Join(errors.New("the runtime is closed"), theirs.Close(), ours.Close())
	}
	return theirs, nil
}

// cutTether does nothing for a sandbox without one.
func (r *Runtime) cutTether(s *sandbox) {
	r.mu.Lock()
	ours := r.tethers[s]
	delete(r.tethers, s)
	r.mu.Unlock()
	if ours != nil {
		ours.Close()
	}
}

// cutTethers cuts all tethers of a closed runtime, and waits until their supervisors have exited.
func (r *Runtime) cutTethers(ctx context.Context) error {
	r.mu.Lock()
	sandboxes := slices.Collect(maps.Keys(r.tethers))
	r.mu.Unlock()
	for _, s := range sandboxes {
		r.cutTether(s)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for _, s := range sandboxes {
		state, _ := s.snapshot()
		for alive(state.Supervisor) || (alive(state.Shared) && locked(s.dir)) {
			if !rungroup.Sleep(ctx, pollTime) {
				return fmt.Errorf("process: wait for the containers of sandbox %s to be killed: %w", s.id, ctx.Err())
			}
		}
		collectEnded(state.Supervisor)
	}
	return nil
}

func locked(dir string) bool {
	held, _ := supervised(dir)
	return held
}

// watchTether kills the sandbox when the agent's end of the tether is closed.
func (s *supervisor) watchTether(tether *os.File) {
	if _, err := tether.Read(make([]byte, 1)); !errors.Is(err, os.ErrClosed) {
		s.abort()
	}
}

// abort is like end, without a grace period. It also cuts short the grace period of a stop in progress.
func (s *supervisor) abort() {
	s.mu.Lock()
	s.stopping, s.aborted = true, true
	s.mu.Unlock()
	var killing sync.WaitGroup
	for _, c := range s.all() {
		killing.Go(func() {
			c.stop(0)
			<-c.ops // one that is being started runs afterwards
			c.ops <- struct{}{}
			c.stop(0)
		})
	}
	killing.Wait()
	s.end()
}
