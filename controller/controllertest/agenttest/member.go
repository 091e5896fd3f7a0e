package agenttest

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/assembly"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// Member is the machine of one control plane. It keeps its DataDir across restarts.
type Member struct {
	fleet      *Fleet
	name, host string
	dir        string
	cfg        controlplane.Config
	cut        gate
	plane      atomic.Pointer[controlplane.ControlPlane]
	run        *memberRun                // nil while it is stopped
	reach      atomic.Pointer[reachable] // nil while it is stopped or cut off
}

// memberRun is one process of a member.
type memberRun struct {
	stop   context.CancelFunc
	result chan error
}

// reachable is a period in which a member runs and is not cut off. Its context is canceled at the end.
type reachable struct {
	context.Context
	end context.CancelFunc
}

// Name returns the member's name in the cluster: member-1, member-2 and so on.
func (m *Member) Name() string { return m.name }

// ControlPlane returns the member's latest control plane, which each restart replaces. Its Client does not fail over, like that of the
// application's own code in this process.
func (m *Member) ControlPlane() *controlplane.ControlPlane { return m.plane.Load() }

// Cut stalls the member's traffic with other members, agents and Fleet.Dial until Heal, even across restarts. Neither side is notified.
// Call it before Stop for a member that vanishes without handing over.
func (m *Member) Cut() {
	m.fleet.t.Helper()
	if !m.fleet.replicated() {
		m.fleet.t.Fatalf("agenttest: Member.Cut needs a fleet from NewHA: with a single control plane, call Agent.Cut")
	}
	synctest.Wait()
	m.cut.shut()
	m.updateReach()
	synctest.Wait()
}

// Heal undoes Cut. The data that was held up arrives, and the member catches up as time passes.
func (m *Member) Heal() {
	synctest.Wait()
	m.cut.open()
	m.updateReach()
	synctest.Wait()
}

// Stop cancels the context of Run, as SIGTERM would, and waits for it. An error of Run fails the test.
func (m *Member) Stop() {
	m.fleet.t.Helper()
	m.fleet.stop(m)
}

// Restart stops the member if it runs, and starts it with the same data. It waits until the member is ready, unless that is cut off or
// too few members run for a quorum.
func (m *Member) Restart() {
	m.fleet.t.Helper()
	m.Stop()
	m.start(controlplane.JoinConfig{})
	m.fleet.awaitReady(m)
}

// Upgrade is Restart with the configuration of another release, such as one with other Parts. For a rolling upgrade, call it for each of
// Fleet.Members, and use the application between the calls. It replaces the same fields as [New].
//
// Like an operator, it first waits until ControlPlane.CheckStop allows the stop, and the test fails if that does not happen. To upgrade
// at the cost of the quorum, call Stop first.
//
// Agents that the fleet adds afterwards get the new Parts, and the others keep theirs. [ReplaceRun] stays in force, but must be called
// again if the units have a new version.
func (m *Member) Upgrade(cfg controlplane.Config) {
	f := m.fleet
	f.t.Helper()
	m.configure("Upgrade", cfg)
	if f.replicated() && m.reach.Load() != nil {
		f.retry("Upgrade: "+m.name+" is not safe to stop", func(ctx context.Context) error {
			return errors.Join(f.checkQuorum(m), m.ControlPlane().CheckStop(ctx, m.name))
		})
	}
	f.release.Store(newRelease(m.cfg))
	m.Restart()
}

func (m *Member) address() string { return m.host + ":6443" }

func (m *Member) url() string { return "https://" + m.address() }

// configure sets the configuration of the next start.
func (m *Member) configure(caller string, cfg controlplane.Config) {
	f := m.fleet
	f.t.Helper()
	cfg.Join.Dial = nil
	if cfg.Member != nil || !reflect.ValueOf(cfg.Join).IsZero() {
		f.t.Fatalf("agenttest: %s: leave Member and Join empty: New runs a single control plane, and NewHA joins its members", caller)
	}
	for _, other := range f.members {
		if field := sharedField(cfg, other.cfg); other != m && field != "" {
			f.t.Fatalf("agenttest: %s: %s and %s have the same %s, which belongs to one control plane: "+
				"build the configuration and its parts once for each member", caller, other.name, m.name, field)
		}
	}

	cfg.Listen = ""
	cfg.Hosts = append([]string{m.host}, cfg.Hosts...) // so that its kubeconfigs work with Dial
	cfg.Agents = assembly.WithEntries(assembly.Collect(cfg.Parts), cfg.Agents, poolOf)
	m.cfg = cfg
}

// sharedField returns the name of a field that two members have in common although each needs its own, or "".
func sharedField(a, b controlplane.Config) string {
	switch {
	case a.Self != nil && a.Self == b.Self:
		return "Self"
	case a.Metrics != nil && reflect.ValueOf(a.Metrics).Comparable() && a.Metrics == b.Metrics:
		return "Metrics"
	}
	return ""
}

// start runs a control plane, and does not wait for it.
func (m *Member) start(join controlplane.JoinConfig) {
	f := m.fleet
	f.t.Helper()
	listener := memnet.Listen(m.address())
	dial, accept := f.dial, listener.DialContext
	if f.replicated() { // a single control plane cannot be cut off, and is spared the relays
		// The link outlives the process, so the others do not notice when a member stops while it is cut off.
		l := link{alive: f.alive, cut: &m.cut, frozen: new(gate)}
		dial, accept = l.wrap(dial), l.wrap(accept)
	}

	cfg := m.cfg
	cfg.DataDir, cfg.Listener, cfg.Join = m.dir, listener, join
	cfg.Join.Dial = dial
	cfg.Agents = slices.Clone(cfg.Agents)
	for i := range cfg.Agents {
		cfg.Agents[i].Dial = dial
	}
	plane, err := controlplane.New(cfg)
	f.must("configure "+m.title(), err)

	f.dialers.Store(m.address(), accept)
	running, stop := context.WithCancel(context.Background())
	run := &memberRun{stop: stop, result: make(chan error, 1)}
	go func() { run.result <- plane.Run(running) }()
	m.plane.Store(plane)
	m.run = run
	m.updateReach()
}

// join starts a member with an empty DataDir, by a token of the first one.
func (m *Member) join() {
	f := m.fleet
	f.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), memberLimit)
	defer cancel()
	first := f.members[0]
	hash, err := first.ControlPlane().CAHash(ctx)
	f.must("join "+m.name, err)
	token, err := first.ControlPlane().MemberToken(ctx, time.Hour)
	f.must("join "+m.name, err)
	m.start(controlplane.JoinConfig{Name: m.name, Servers: []string{first.url()}, CAHash: hash, Token: token})
	m.awaitReady()
}

func (m *Member) awaitReady() {
	m.fleet.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), memberLimit)
	defer cancel()
	err := m.ControlPlane().Ready(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		err = errors.Join(fmt.Errorf("it is not ready after %s: %w", memberLimit, err), m.ControlPlane().Health())
	}
	m.fleet.must("start "+m.title(), err)
}

// updateReach begins or ends the period in which the fleet's client may use the member.
func (m *Member) updateReach() {
	if m.run == nil || m.cut.isShut() {
		if last := m.reach.Swap(nil); last != nil {
			last.end()
		}
	} else if m.reach.Load() == nil {
		ctx, end := context.WithCancel(context.Background())
		m.reach.Store(&reachable{Context: ctx, end: end})
	}
}

// title names the member in messages.
func (m *Member) title() string {
	if m.fleet.replicated() {
		return m.name
	}
	return "the control plane"
}
