package explore

import (
	"context"
	"errors"
	"fmt"
	"path"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	restartTime = time.Second     // from the end of a process to the start of the next
	syncTime    = 5 * time.Second // for its caches; a controller-runtime manager that is stopped earlier may spin forever
	stopTime    = time.Minute     // for a process to end after its context
	maxExits    = 10
)

var errCrashed = errors.New("injected: the process has crashed")

// Process is the code under test from one start to the next crash. Goroutines cannot be killed, so a crash cancels their
// context and fails all further requests and calls.
type Process struct {
	run     *Run
	ctx     context.Context
	cancel  context.CancelFunc
	dead    chan struct{}
	running sync.WaitGroup
	refused atomic.Int64
}

// User returns the user as whom a process must make its requests.
func User() authn.User { return authn.System("deployed") }

// ExtraKey is the key of an extra value that marks a user whom a process impersonates.
const ExtraKey = "keelson-explore-process"

// Deploy calls main now and after each crash. It must block until its context is canceled.
func (r *Run) Deploy(main func(context.Context, *Process) error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mains = append(r.mains, main)
	if !r.runsPrevious() {
		r.launch(main)
	}
}

// launch adds main to the process. The caller holds mu, as for start, kill and crash.
func (r *Run) launch(main func(context.Context, *Process) error) {
	r.changedAt = time.Now()
	switch {
	case rungroup.IsClosed(r.ended):
	case r.process == nil:
		r.process = r.start()
	case !rungroup.IsClosed(r.process.dead):
		r.process.launch(main)
		if r.standby != nil {
			r.standby.launch(main)
		}
	}
}

func (r *Run) start() *Process {
	p := &Process{run: r, dead: make(chan struct{})}
	r.startedAt = time.Now()
	p.ctx, p.cancel = context.WithCancel(r.ctx)
	mains := r.mains
	if r.runsPrevious() {
		mains = r.previous
	}
	for _, main := range mains {
		p.launch(main)
	}
	return p
}

// untilSynced returns how long the latest process still needs before it can be stopped.
func (r *Run) untilSynced() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Until(r.startedAt.Add(syncTime))
}

func (r *Run) kill() { r.process.kill() }

func (p *Process) kill() {
	if p == nil || rungroup.IsClosed(p.dead) {
		return
	}
	close(p.dead)
	p.cancel()
	p.run.streams = slices.DeleteFunc(p.run.streams, func(s *stream) bool { return s.process == p })
	clear(p.run.failing)
}

// crash kills the process and starts another when it has ended.
func (r *Run) crash() {
	r.kill()
	if r.starting || r.process == nil || rungroup.IsClosed(r.ended) {
		return
	}
	r.starting = true
	go func(old *Process) {
		old.wait()
		select {
		case <-time.After(restartTime):
		case <-r.ended:
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.starting, r.changedAt = false, time.Now()
		if !rungroup.IsClosed(r.ended) && (r.hold == nil || r.hold.class != down) {
			r.note(entry{text: "the controller starts again"})
			r.process = r.start()
			if r.hold != nil && r.hold.class == stale {
				r.liftAfter(leaderTime) // from now: the old process may have taken longer than that to end
			}
		}
	}(r.process)
}

// restart is like crash for a caller that does not hold mu.
func (r *Run) restart() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.crash()
}

func (p *Process) launch(main func(context.Context, *Process) error) {
	p.running.Go(func() {
		defer func() {
			if v := recover(); v != nil {
				p.Panicked(fmt.Sprintf("%v\n%s", v, debug.Stack()))
			}
		}()
		p.exited(main(p.ctx, p))
	})
}

// unservedKind matches the error that controller-runtime returns for a kind that the API server does not serve.
var unservedKind = regexp.MustCompile(`timed out waiting for cache to be synced|no matches for kind`)

// exited restarts a process that has ended because of a fault, as a kubelet would.
func (p *Process) exited(err error) {
	r := p.run
	r.mu.Lock()
	defer r.mu.Unlock()
	if rungroup.IsClosed(p.dead) {
		return
	}
	text := fmt.Sprintf("the controller exits: %v", err)
	isUndisturbed := len(r.fired) == 0 && r.plan.experiment == ""
	switch r.exits++; {
	case r.runsPrevious():
		r.fail(misuse(fmt.Sprintf("the previous version exits: %v", err)))
	case len(r.fired) == 0 && err == nil:
		r.fail(misuse("the controller's function has returned: it must run until its context ends"))
	case err != nil && strings.Contains(err.Error(), "Controller names must be unique"):
		r.fail(misuse(text + "\nThe manager is created at each start: set Controller.SkipNameValidation in its options"))
	case err != nil && strings.Contains(err.Error(), "serving-certs"):
		r.fail(misuse(text + "\nIts webhook server must not listen: create the manager with managertest.Manager"))
	case err != nil && isUndisturbed && unservedKind.MatchString(err.Error()):
		r.fail(misuse(text + "\nA kind that it watches is probably not served: add its CRD to Manifests, also if it is another project's"))
	case len(r.fired) == 0 || r.exits > maxExits:
		r.fail(problem{check: checkScenario, text: text})
	default:
		r.note(entry{text: text})
		r.crash()
	}
}

func (p *Process) wait() {
	done := make(chan struct{})
	go func() {
		p.running.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(stopTime):
	}
}

// alive returns an error after the crash.
func (p *Process) alive() error {
	if !rungroup.IsClosed(p.dead) {
		return nil
	}
	if p.refused.Add(1) > 1000 {
		time.Sleep(time.Second) // a loop that retries immediately would stop the clock
	}
	return errCrashed
}

// Reconciling tells the run that a reconcile begins. The key includes the name of the controller.
func (p *Process) Reconciling(key string) {
	p.throttle("reconcile "+key, 100)
	p.locked(func(r *Run) {
		delete(r.failing, "controller "+key)
		r.reconciles++
		r.working()
		r.count("reconcile "+key, maxReconciles)
	})
}

// Failed tells the run that a reconcile has failed and will be retried.
func (p *Process) Failed(key string, err error) {
	p.locked(func(r *Run) { r.failing["controller "+key], r.rate.failure = err, err })
}

// Panicked tells the run that the process has panicked.
func (p *Process) Panicked(text string) {
	failure := problem{check: checkPanic, text: trimStack(text)}
	if strings.Contains(text, "duplicate metrics collector registration") {
		failure = misuse(failure.text + "\nThe controller starts many times in one process: register its metrics once, before Explore")
	}
	p.locked(func(r *Run) { r.fail(failure) })
}

// trimStack keeps, of a stack trace in text, the frames between the panic and the framework, without their addresses.
func trimStack(text string) string {
	message, stack, _ := strings.Cut(text, "\ngoroutine ")
	_, stack, found := strings.Cut(stack, "\npanic(")
	if !found {
		return text
	}
	lines := strings.Split(stack, "\n")
	for i := 2; i+1 < len(lines) && !frameworkFrame.MatchString(lines[i]); i += 2 {
		file, _, _ := strings.Cut(strings.TrimSpace(lines[i+1]), " +0x")
		message += fmt.Sprintf("\n  %s at %s", path.Base(lines[i][:max(0, strings.LastIndex(lines[i], "("))]), file)
	}
	return message
}

var frameworkFrame = regexp.MustCompile(`^(github.com/keelson-dev/keelson/controller\.|sigs.k8s.io/controller-runtime/pkg/internal/|sync\.|created by )`)

// locked calls f unless the process has crashed: what its goroutines do then would not have happened.
func (p *Process) locked(f func(*Run)) {
	p.run.mu.Lock()
	defer p.run.mu.Unlock()
	if !rungroup.IsClosed(p.dead) {
		f(p.run)
	}
}

// Limits, within ratePeriod, above which the controller is in a hot loop.
const (
	ratePeriod    = 10 * time.Second
	maxRequests   = 400 // with one address
	maxReconciles = 4000
	maxActions    = 50_000 // in all
)

// rate counts actions. A hot loop hardly lets virtual time pass, so no timeout would end it.
type rate struct {
	since  time.Time
	total  int
	counts map[string]int

	failure error // of the latest reconcile that has failed
}

// throttle slows down an action that repeats while a fault holds something back. Such a loop, for example creating an object that the
// garbage collector deletes immediately, is not a bug if it ends with the fault.
func (p *Process) throttle(action string, limit int) {
	var pause time.Duration
	p.locked(func(r *Run) {
		switch {
		case r.rate.counts[action] < limit || time.Since(r.rate.since) > ratePeriod:
		case r.hold != nil && r.hold.class == late:
			pause = 10 * tick
		case r.hold != nil || time.Now().Before(r.relistAt):
			pause = holdTime / 4
		}
	})
	time.Sleep(pause)
}

func (r *Run) count(action string, limit int) {
	if r.rate.counts == nil || time.Since(r.rate.since) > ratePeriod {
		r.rate = rate{since: time.Now(), counts: map[string]int{}}
	}
	r.rate.total++
	if r.rate.counts[action]++; r.rate.counts[action] >= limit || r.rate.total >= maxActions {
		text := fmt.Sprintf("%s happened %d times within %v: does a controller react to its own writes, or do two undo each other's?",
			action, r.rate.counts[action], time.Since(r.rate.since).Round(time.Millisecond))
		if r.rate.failure != nil {
			text += fmt.Sprintf("\nmeanwhile, a reconcile has failed: %v", r.rate.failure)
		}
		r.fail(problem{check: checkWrites, text: text})
	}
}
