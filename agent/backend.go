package agent

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// engine is the agent's side of its runners' Backend.
type engine struct {
	agentapi.Engine // nil if no runner has a Backend

	sweep   atomic.Pointer[sweep]
	problem atomic.Value // a string
}

// sweep is the result of the engine's last search for unrecorded runs that an earlier process has left behind.
type sweep struct {
	done      bool     // false until the first search
	remaining []string // the IDs of the runs that it could not stop
	outdated  *latch
}

func (e *engine) setSwept(remaining []string) {
	e.sweep.Swap(&sweep{done: true, remaining: remaining, outdated: newLatch()}).outdated.set()
}

// awaitSwept waits until no leftover run has an ID with the given prefix. It reports false if done is closed first.
func (e *engine) awaitSwept(prefix string, done <-chan struct{}) bool {
	for {
		s := e.sweep.Load()
		if s.done && !slices.ContainsFunc(s.remaining, func(id string) bool { return strings.HasPrefix(id, prefix) }) {
			return true
		}
		select {
		case <-s.outdated.done:
		case <-done:
			return false
		}
	}
}

// addEngine creates the engine, once the agent knows its machine.
func (a *Agent) addEngine() (err error) {
	a.engine.sweep.Store(&sweep{outdated: newLatch()})
	var backend agentapi.Backend
	for i, s := range a.supervisors {
		if backend != nil && s.backend != nil && s.backend != backend {
			return fmt.Errorf("Runners[%d]: it has a second container.Host: give all runners the same", i)
		}
		if s.backend != nil {
			backend = s.backend
		}
	}
	if backend == nil {
		a.engine.setSwept(nil)
		return nil
	}
	dir, err := filepath.Abs(filepath.Join(a.cfg.DataDir, "containers"))
	if err != nil {
		return fmt.Errorf("DataDir: %w", err)
	}
	a.engine.Engine, err = backend.NewEngine(agentapi.EngineConfig{
		DataDir: filepath.Dir(dir), Dir: dir, Logger: a.cfg.Logger, Recorded: a.isRecorded, Swept: a.engine.setSwept,
		SetProblem: func(problem string) {
			if before, _ := a.engine.problem.Swap(problem).(string); before != problem {
				rungroup.Notify(a.stateChanged)
			}
		},
	})
	return err
}

// currentProblem returns why the engine can start no units, or "".
func (e *engine) currentProblem() string {
	problem, _ := e.problem.Load().(string)
	return problem
}

// backendRun implements agentapi.Run.
type backendRun struct{ *attempt }

func (r backendRun) ID() string                { return r.id }
func (r backendRun) Engine() agentapi.Engine   { return r.engine }
func (r backendRun) Adopted() bool             { return r.adopted }
func (r backendRun) Started()                  { r.started.set() }
func (r backendRun) Detached() bool            { return r.detached() }
func (r backendRun) Abandon() <-chan struct{}  { return r.binding.link.shutdown.at(stoppingUnits).done }
func (r backendRun) Defer(cleanup func())      { r.cleanup.Store(&cleanup) }
func (r backendRun) MarkLog() (int64, bool)    { return r.output.Mark() }
func (r backendRun) ReplayLog(position int64)  { r.output.Replay(position) }
func (r backendRun) Masked(text string) string { return r.output.Masked(text) }

func (r backendRun) AddOOMKills(count int64) { r.binding.addOOMKills(r.ctx, count) }

func (r backendRun) BindIP() string {
	if assigned := r.ports.assigned.Load(); assigned != nil {
		return assigned.host.bindIP()
	}
	return ""
}

func (r backendRun) Dial(ctx context.Context, sandbox agentapi.Sandbox, number uint16) (net.Conn, error) {
	return r.endpointAt(ctx, sandbox, number).dial(ctx)
}

func (r backendRun) Outlive() error {
	if err := r.createRecord(); err != nil {
		return fmt.Errorf("record that the unit outlives the agent: %w", err)
	}
	return nil
}

func (r backendRun) SetActivity(message string) {
	r.activity.Store(new(r.Masked(message)))
	rungroup.Notify(r.changed)
}

func (r backendRun) SetUsage(cpu time.Duration, peakMemoryBytes int64) {
	r.usage.Store(&Usage{CPU: metav1.Duration{Duration: cpu.Round(time.Millisecond)}, PeakMemoryBytes: peakMemoryBytes})
}
