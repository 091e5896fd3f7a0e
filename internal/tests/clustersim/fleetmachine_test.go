package clustersim_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	agentCPUs      = 4
	ephemeralAgent = "c"
)

var (
	agentNames    = []string{"a", "b", ephemeralAgent}
	lastingAgents = agentNames[:2]
)

// machine is the machine of an agent.
type machine struct {
	defects
	fleet           *fleet
	name, host, dir string
	current         *agentProcess // nil before the first start
	original        *machine      // itself, unless it is a clone
	cloned          atomic.Bool   // it is an original that has clones

	leftAt atomic.Pointer[time.Time] // of an ephemeral original: when it or a clone last left, which deletes the object that they share
}

type agentProcess struct {
	*process
	machine     *machine
	agent       string
	leaves      bool // it may give its units away when it shuts down
	began       time.Time
	joined      atomic.Bool                   // Join has succeeded with this directory, now or before
	replaced    atomic.Bool                   // it has exited because another agent has its name
	resumed     atomic.Pointer[chan struct{}] // nil unless it is paused
	frozenUntil atomic.Pointer[time.Time]     // nil if it was never frozen
}

func (f *fleet) addMachine(name string) *machine {
	m := &machine{fleet: f, name: name, host: fmt.Sprint("10.0.1.", len(f.machines)+1), dir: f.newDir()}
	m.original = m
	f.machines = append(f.machines, m)
	return m
}

func (m *machine) runs() bool {
	if m.current == nil || m.current.crashed.Load() {
		return false
	}
	select {
	case <-m.current.done:
		return false
	default:
		return true
	}
}

// start starts the agent unless it runs. It does not wait for it.
func (m *machine) start() {
	if m.runs() {
		return
	}
	f := m.fleet
	if m.current != nil && m.current.replaced.Load() { // as the error advises
		f.must("remove the certificates", os.RemoveAll(filepath.Join(m.dir, "pki")))
	}
	p := &agentProcess{process: f.newProcess(m.name+"@"+m.host, m.host), machine: m, agent: m.name, began: time.Now()}
	p.mayEnd.Store(true) // see checkExit
	p.joined.Store(m.current != nil && m.current.joined.Load() && !m.current.replaced.Load())
	m.current = p
	f.data.agentStarts(p)
	object := workers.New()
	object.Name, object.Status.Capacity = m.name, agent.Resources{"cpu": agentCPUs}
	cfg := agent.Config{
		Servers: f.serverURLs(), CAHash: f.caHash, Token: f.joinToken, DataDir: m.dir, Dial: p.sockets.dial, Logger: f.logger(p.name),
		Kind: workers.Kind(), Object: object, Ephemeral: m.name == ephemeralAgent, DrainTimeout: pick(f.rand, 0, 3*time.Second),
	}
	if _, changesHands := f.removable.Load(m.name); changesHands {
		cfg.Token = cmp.Or(f.nameTokens[m.name], cfg.Token)
	}
	first := f.rand.IntN(len(cfg.Servers))
	cfg.Servers[0], cfg.Servers[first] = cfg.Servers[first], cfg.Servers[0]
	for _, k := range unitKinds {
		run := func(ctx context.Context, t *agent.Task[*unit]) error { return f.runUnit(ctx, p, t) }
		cfg.Runners = append(cfg.Runners, agent.Runner[*unit]{Kind: k, Run: run})
	}
	if f.service != nil {
		f.service.configureAgent(p, &cfg)
	}
	if f.homes != nil || f.orders != nil {
		cfg.Ephemeral = false
	}
	p.leaves = cfg.Ephemeral || cfg.DrainTimeout > 0
	f.launch(p.process, func(ctx context.Context) error {
		ctx = agentapi.WithNetwork(m.withDefects(ctx), &memnet.Network{}, netip.MustParseAddr(m.host))
		a, err := agent.Join(ctx, cfg)
		if err == nil {
			p.joined.Store(true)
			err = errors.Join(a.Run(agentapi.WithFreeze(ctx, p.waitWhilePaused)), a.Close())
		}
		f.checkExit(p, err)
		return err
	})
}

// checkExit checks that an agent had a reason to exit.
func (f *fleet) checkExit(p *agentProcess, err error) {
	if p.crashed.Load() {
		return
	}
	f.notef("%s exits: %v", p.name, err)
	_, removable := f.removable.Load(p.agent)
	leftAt := p.machine.original.leftAt.Load()
	copyLeft := leftAt != nil && leftAt.After(p.began)
	switch text := fmt.Sprint(err); {
	case p.ctx.Err() != nil && (err == nil || errors.Is(err, context.Canceled)):
		if p.agent == ephemeralAgent {
			p.machine.original.leftAt.Store(new(time.Now()))
		}
	case copyLeft && strings.Contains(text, "its object was deleted"):
	case removable && strings.Contains(text, "another agent has joined"):
		p.replaced.Store(true)
		f.count(nameTaken, 1)
	case removable && (strings.Contains(text, "belongs to a live agent") || strings.Contains(text, "belongs to another machine")):
	case !p.joined.Load() && f.history.faultySince(p.began) && strings.Contains(text, "Servers: none of"): // like a mistyped address
	case errors.Is(err, agent.ErrRemoved) && removable:
	case errors.Is(err, agent.ErrRemoved) && p.agent == ephemeralAgent && f.mustRejoin.Swap(false):
	case errors.Is(err, agent.ErrCloned) && p.machine.original.cloned.Load():
		f.count(cloneFound, 1)
	default:
		f.failf("%s exited: %v", p.name, err)
	}
}

// stop tells the agent to shut down, and does not wait.
func (m *machine) stop() {
	if m.runs() && m.current.resumed.Load() == nil {
		m.fleet.notef("%s shuts down", m.current.name)
		if m.current.leaves {
			m.fleet.history.setDrained(m.name, true)
		}
		m.current.cancel()
	}
}

// crash kills the agent with its units.
func (m *machine) crash(powerLoss bool) {
	if m.runs() {
		m.dir = m.fleet.kill(m.current.process, m.dir, powerLoss)
	}
}

func (m *machine) freeze() {
	if m.runs() {
		m.fleet.notef("%s freezes", m.current.name)
		m.current.frozenUntil.Store(new(time.Now().Add(forever)))
		m.current.pause()
		m.fleet.net.separate(m.host, memberHosts...)
	}
}

func (m *machine) thaw() {
	if resumed := m.current.resumed.Swap(nil); resumed != nil {
		m.current.frozenUntil.Store(new(time.Now()))
		close(*resumed)
	}
}

// pause keeps the agent from starting units and from checking its session.
func (p *agentProcess) pause() { p.resumed.CompareAndSwap(nil, new(make(chan struct{}))) }

func (p *agentProcess) waitWhilePaused(ctx context.Context) {
	if resumed := p.resumed.Load(); resumed != nil {
		select {
		case <-*resumed:
		case <-ctx.Done():
		}
	}
}

// machinesOf returns the machines that run an agent of a name, and the latest that was given the name.
func (f *fleet) machinesOf(name string) (running []*machine, latest *machine) {
	for _, m := range f.machines {
		if m.name != name {
			continue
		}
		if latest = m; m.runs() {
			running = append(running, m)
		}
	}
	return running, latest
}

// reviveAgents starts the agents that run on no machine.
func (f *fleet) reviveAgents() {
	for _, name := range agentNames {
		if running, latest := f.machinesOf(name); len(running) == 0 {
			latest.start()
		}
	}
}
