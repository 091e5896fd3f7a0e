package agenttest

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// ErrCrashed is the cause with which [Agent.Crash] and the end of a test cancel the contexts of units. A real crash would leave a unit no
// time to clean up, so a test's Run should not either.
var ErrCrashed = errors.New("AgentCrashed: the test has killed the agent")

// Agent is the machine of one agent. It keeps its DataDir across restarts.
type Agent struct {
	fleet       *Fleet
	cfg         agent.Config
	loops       []func(context.Context, *agent.Agent) error
	address     string
	ip          netip.Addr // of its units
	cut, frozen gate
	current     *process
	enrolls     bool // Join is part of each process, instead of preceding it
}

// process is one run of an agent.
type process struct {
	agent            atomic.Pointer[agent.Agent] // nil until Join has succeeded
	stop, disconnect context.CancelFunc
	crash            context.CancelCauseFunc
	done             chan struct{}
	err              error // set before done is closed
	checked          bool  // the test has seen err, or has crashed the process
}

// AddAgent joins and runs an agent, and waits until it is ready or has exited. It replaces Servers, CAHash, Token, DataDir, Listen,
// Listener and Dial in cfg. Its token is for its name, so it can replace a lost agent. Any goroutine may call it, such as that of a fake
// cloud.
//
// Without a Kind, cfg gets that and its runners from the control plane's Config.Parts. It needs only an Object then.
//
// loops are the application's own code in the agent's process. Each start calls them concurrently with Run, and cancels their context
// together with Run's, or when Run returns. An error of one stops the agent.
func (f *Fleet) AddAgent(cfg agent.Config, loops ...func(context.Context, *agent.Agent) error) *Agent {
	f.t.Helper()
	cfg.Token = ""
	a := f.newAgent(cfg, loops, false)
	settle()
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	defer cancel()
	for delay := time.Millisecond; a.Running(); delay *= 2 {
		obj, err := client.For(f.Client(), kind.Untyped(a.cfg.Kind)).Get(ctx, "", a.name())
		f.must("wait until "+a.name()+" is ready", errors.Join(ctx.Err(), client.IgnoreNotFound(err)))
		if err == nil && agent.Ready(obj) {
			break
		}
		time.Sleep(delay)
		settle()
	}
	return a
}

// EnrollAgent is AddAgent for a machine that may be held or denied. It keeps cfg.Token unless that is empty, and returns after a second,
// whether or not the machine has joined. Restart does not wait for agent.Join either, and Wait returns its error.
func (f *Fleet) EnrollAgent(cfg agent.Config, loops ...func(context.Context, *agent.Agent) error) *Agent {
	f.t.Helper()
	a := f.newAgent(cfg, loops, true)
	synctest.Wait()
	f.Advance(time.Second)
	return a
}

func (f *Fleet) newAgent(cfg agent.Config, loops []func(context.Context, *agent.Agent) error, enrolls bool) *Agent {
	f.t.Helper()
	if cfg.Kind == nil && len(f.release.Load().cfg.Parts) > 0 {
		f.must("AddAgent", f.fillAgent(&cfg, nil))
	}
	if cfg.Kind == nil {
		f.t.Fatalf("agenttest: AddAgent: Kind: required")
	}
	f.awaitFailover()
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	defer cancel()
	var err error
	cfg.CAHash, err = f.ControlPlane().CAHash(ctx)
	f.must("AddAgent", err)
	if cfg.Token == "" {
		var limits agent.TokenLimits
		if !enrolls && cfg.Object != nil {
			limits.Name = cfg.Object.GetName()
		}
		cfg.Token, err = f.ControlPlane().LimitedAgentToken(ctx, cfg.Kind, waitLimit, limits)
		f.must("AddAgent", err)
	}
	cfg.Servers, cfg.DataDir = nil, filepath.Join(f.t.TempDir(), "agent")
	for _, m := range f.members {
		cfg.Servers = append(cfg.Servers, m.url())
	}
	cfg.Listen, cfg.Listener = "", nil
	n := f.agents.Add(1)
	a := &Agent{fleet: f, cfg: cfg, loops: loops, enrolls: enrolls, address: fmt.Sprint("192.0.2.2:", n)}
	a.ip = netip.AddrFrom4([4]byte{198, 18, byte(n >> 8), byte(n)}) // RFC 2544 reserves these for tests
	a.start()
	f.t.Cleanup(a.kill)
	return a
}

// Agent returns the result of the latest agent.Join, for its Client, Drain and Leave. It is nil until that has succeeded.
func (a *Agent) Agent() *agent.Agent { return a.current.agent.Load() }

// Cut stalls the agent's traffic in both directions until Heal, even across restarts. Neither side is notified.
func (a *Agent) Cut() { a.change(a.cut.shut) }

// Heal undoes Cut. The data that was held up arrives, and connections that have timed out are opened again as time passes.
func (a *Agent) Heal() { a.change(a.cut.open) }

// Freeze imitates SIGSTOP of the agent's process until Thaw, Stop or Crash: its traffic stalls, and it neither starts nor stops units,
// not even Exclusive ones. The application's own goroutines keep running, as child processes would.
func (a *Agent) Freeze() { a.change(a.frozen.shut) }

// Thaw undoes Freeze.
func (a *Agent) Thaw() { a.change(a.frozen.open) }

// Stop cancels the context of Run, as SIGTERM would. It does not wait, so that a test can observe the drain.
func (a *Agent) Stop() {
	a.Thaw()
	a.change(a.current.stop)
}

// Crash kills the agent: it reports nothing more, and its DataDir stays as it is now. Since goroutines cannot be killed, Crash cancels
// the contexts of units and loops and waits for them, which takes a few seconds of virtual time more than they need to return.
func (a *Agent) Crash() {
	a.fleet.t.Helper()
	synctest.Wait()
	dir, saved := a.cfg.DataDir, a.cfg.DataDir+".crashed"
	a.fleet.must("copy the DataDir of "+a.name(), copyDataDir(saved, os.DirFS(dir)))
	a.kill()
	a.fleet.must("restore the DataDir of "+a.name(), errors.Join(files.RemoveAll(dir), os.Rename(saved, dir)))
}

// Restart stops the agent if it runs, waits for that, and starts it again with the current value of Config.Object. It needs no
// control plane, and does not wait until the agent is ready.
func (a *Agent) Restart() {
	a.fleet.t.Helper()
	a.Stop()
	a.finish()
	a.start()
	synctest.Wait()
}

// Running reports whether Run or one of the loops has yet to return.
func (a *Agent) Running() bool { return !rungroup.IsClosed(a.current.done) }

// Wait lets time pass until the agent has exited, for up to DrainTimeout plus an hour, and returns the errors of Run and the loops.
// An error that the test does not get from Wait fails it.
func (a *Agent) Wait() error {
	a.fleet.t.Helper()
	limit := a.cfg.DrainTimeout + waitLimit
	select {
	case <-a.current.done:
	case <-time.After(limit):
		a.fleet.t.Fatalf("agenttest: %s still runs after %s: it was not stopped, or a unit or loop ignores its context", a.name(), limit)
	}
	synctest.Wait()
	a.current.checked = true
	return a.current.err
}

func (a *Agent) name() string { return a.cfg.Object.GetName() }

// change applies a change at a well-defined point, and waits for all reactions that take no virtual time.
func (a *Agent) change(apply func()) {
	synctest.Wait()
	apply()
	synctest.Wait()
}

func (a *Agent) start() {
	a.fleet.t.Helper()
	intact, crash := context.WithCancelCause(context.Background())
	alive, disconnect := context.WithCancel(intact)
	l, cfg := link{alive: alive, cut: &a.cut, frozen: &a.frozen}, a.cfg
	cfg.Dial = l.wrap(a.fleet.dial)
	if cfg.Handler != nil {
		listener := memnet.Listen(a.address)
		cfg.Listener = listener
		a.fleet.dialers.Store(a.address, l.wrap(listener.DialContext))
	}
	p := &process{disconnect: disconnect, crash: crash, done: make(chan struct{})}
	if !a.enrolls {
		joining, cancel := context.WithTimeout(alive, waitLimit)
		defer cancel()
		joined, err := agent.Join(joining, cfg)
		if err != nil {
			disconnect()
		}
		a.fleet.must("start an agent", err)
		p.agent.Store(joined)
	}
	ctx := agentapi.WithCrash(alive, func() error { return context.Cause(intact) })
	ctx = agentapi.WithNetwork(ctx, &a.fleet.ports, a.ip)
	ctx, p.stop = context.WithCancel(agentapi.WithFreeze(ctx, a.frozen.wait))
	a.current = p
	go p.run(ctx, cfg, a.loops)
}

// settle returns when every other goroutine is blocked, since time passes only then. Unlike synctest.Wait, it allows concurrent calls.
func settle() { time.Sleep(time.Nanosecond) }

// kill disconnects the agent and stops it without a drain.
func (a *Agent) kill() {
	a.fleet.t.Helper()
	if p := a.current; a.Running() {
		p.checked = true
		p.crash(ErrCrashed)
		canceled, cancel := context.WithCancel(context.Background())
		cancel()
		if joined := p.agent.Load(); joined != nil {
			_ = joined.Leave(canceled) // it cannot be reported
		}
	}
	a.finish()
	a.frozen.open()
}

// finish waits for the agent, and reports an error that the test has not seen.
func (a *Agent) finish() {
	a.fleet.t.Helper()
	checked := a.current.checked
	if err := a.Wait(); err != nil && !checked {
		a.fleet.t.Errorf("agenttest: %s has exited: %v; if that is expected, get the error from Wait", a.name(), err)
	}
}

func (p *process) run(ctx context.Context, cfg agent.Config, loops []func(context.Context, *agent.Agent) error) {
	defer close(p.done)
	defer p.disconnect()
	joined := p.agent.Load()
	if joined == nil {
		var err error
		if joined, err = agent.Join(ctx, cfg); err != nil {
			if ctx.Err() == nil {
				p.err = err
			}
			return
		}
		p.agent.Store(joined)
	}
	var running sync.WaitGroup
	errs := make([]error, len(loops))
	for i, loop := range loops {
		running.Go(func() {
			if err := loop(ctx, joined); err != nil && !errors.Is(err, ctx.Err()) {
				errs[i] = err
				p.stop()
			}
		})
	}
	err := joined.Run(ctx)
	p.stop()
	running.Wait()
	p.err = errors.Join(err, errors.Join(errs...), joined.Close())
}
