package agent_test

import (
	"context"
	"fmt"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// newNeed is a need that a release of the application adds to all units.
type newNeed struct {
	name string // in messages
	add  func(*agent.Needs)
	has  func(*task) bool
}

var (
	privatePorts = newNeed{
		name: "private ports",
		add:  func(n *agent.Needs) { n.Ports = []agent.Port{{Name: "web", Private: true}} },
		has:  func(t *task) bool { return netip.MustParseAddrPort(t.Unit.Status.Address("web")).Addr().IsLoopback() },
	}
	unitTokens = newNeed{
		name: "tokens",
		add:  func(n *agent.Needs) { n.Tokens = []string{"files"} },
		has: func(t *task) bool {
			_, err := t.Token("files")
			return err == nil
		},
	}
	newNeeds = []newNeed{
		privatePorts, unitTokens,
		{
			name: "a period for draining",
			add:  func(n *agent.Needs) { n.DrainPeriod = time.Second },
			has:  func(t *task) bool { return t.Unit.Status.Keelson.DrainPeriod != nil },
		},
		{
			name: "a timeout",
			add:  func(n *agent.Needs) { n.Timeout = 24 * time.Hour },
			has:  func(t *task) bool { return t.Unit.Status.Keelson.Timeout != nil },
		},
		{
			name: "lasting data",
			add:  func(n *agent.Needs) { n.Data.Keep = true },
			has:  func(t *task) bool { return t.DataDir != "" },
		},
		{
			name: "ports",
			add:  func(n *agent.Needs) { n.Ports = []agent.Port{{Name: "web"}} },
			has:  func(t *task) bool { return t.Unit.Status.Address("web") != "" },
		},
		{
			name: "sleep",
			add:  func(n *agent.Needs) { n.SleepAfter = 24 * time.Hour },
			has:  func(t *task) bool { return t.Unit.Status.Keelson.SleepAfter != nil },
		},
		{
			name: "its peers",
			add:  func(n *agent.Needs) { n.Peers = true },
			has:  func(t *task) bool { return t.Unit.Status.Keelson.Group != "" },
		},
	}
)

// upgrade is a farm with the agent a, in which the application can be of an earlier or a new release.
type upgrade struct {
	*farm
	need newNeed
	a    *host

	newApp atomic.Bool
}

func inUpgrade(t *testing.T, need newNeed, test func(*testing.T, *upgrade)) {
	u := &upgrade{need: need}
	inFarm(t, func(t *testing.T, f *farm) {
		u.farm = f
		u.a = f.host("a", withRunner(agent.Runner[*job]{Run: u.run}))
		test(t, u)
	}, u.configure)
}

func (u *upgrade) configure(cfg *controlplane.Config) {
	withTenants(cfg)
	newApp := u.newApp.Load()
	cfg.Agents[0].Runs[0] = agent.Units[*job]{Kind: jobs, Sets: crews.Kind(), Needs: func(j *job) agent.Needs {
		needs := j.Spec.Needs
		if newApp {
			u.need.add(&needs)
		}
		return needs
	}}
}

// run records whether the unit starts with or without the need.
func (u *upgrade) run(ctx context.Context, t *task) error {
	if u.need.has(t) {
		u.record("with")
	} else {
		u.record("without")
	}
	if t.Unit.Status.Address("web") != "" {
		return servingWeb(shout).Run(ctx, t)
	}
	<-ctx.Done()
	return nil
}

func (u *upgrade) upgradeServer() {
	u.stop()
	u.newApp.Store(true)
	u.start()
	pass(20 * time.Second)
}

func (u *upgrade) restartAgent() {
	require.NoError(u.t, u.a.stop())
	u.bootAgent()
}

func (u *upgrade) bootAgent() {
	u.a = u.boot(u.a.cfg)
	pass(20 * time.Second)
}

func (u *upgrade) explanation(name string) string {
	e, err := u.cp.ExplainObject(u.t.Context(), u.job(name))
	require.NoError(u.t, err)
	return fmt.Sprintf("%+v", e)
}

func (u *upgrade) awaitSleep() {
	pass(sleeper.Needs.SleepAfter + time.Minute)
	require.True(u.t, u.job("j").Status.Asleep())
}

var (
	webServer = jobSpec{Needs: agent.Needs{Ports: []agent.Port{{Name: "web"}}, Policy: agent.Policy{Restart: agent.Always}}}

	// sleeper is pinned to its agent by its data.
	sleeper = jobSpec{Needs: agent.Needs{
		Ports: webServer.Needs.Ports, Policy: webServer.Needs.Policy, SleepAfter: 2 * time.Minute, Data: agent.Data{Keep: true},
	}}
)

func TestAUnitGetsANewNeedByItsNextStart(t *testing.T) {
	for _, need := range newNeeds {
		t.Run(need.name, func(t *testing.T) {
			if need.name != privatePorts.name {
				testenv.Long(t)
			}
			inUpgrade(t, need, func(t *testing.T, u *upgrade) {
				spec := webServer
				spec.Needs.Busy = true
				if need.name == "ports" {
					spec.Needs.Ports = nil
				}
				u.submit("j", spec)
				u.expect("without")

				u.upgradeServer()
				if need.name == "lasting data" { // it restarts at once
					u.expect("with")
				}
				u.expect()
				u.requireState("j", agent.Running, "a")

				u.restartAgent()
				u.expect("with")
				require.NotContains(t, u.explanation("j"), "earlier needs")
			})
		})
	}
}

func TestASleepingUnitWakesWithItsNewNeeds(t *testing.T) {
	inUpgrade(t, privatePorts, func(t *testing.T, u *upgrade) {
		u.submit("j", sleeper)
		u.awaitSleep()
		u.upgradeServer()
		requireShouts(t, u.dialWeb(), "hello")
		u.expect("without", "with")
	})
}

func TestTheStartAfterACrashHasTheNewNeeds(t *testing.T) {
	for _, need := range []newNeed{privatePorts, unitTokens} {
		t.Run(need.name, func(t *testing.T) {
			inUpgrade(t, need, func(_ *testing.T, u *upgrade) {
				u.submit("j", webServer)
				u.upgradeServer()
				u.crash(u.a)
				u.setCut(false, "a")
				u.requireState("j", agent.Running, "a")
				u.bootAgent()
				u.expect("without", "with")
			})
		})
	}
}

func TestAUnitThatStartsOfflineRestartsWithItsPrivatePorts(t *testing.T) {
	inUpgrade(t, privatePorts, func(_ *testing.T, u *upgrade) {
		spec := webServer
		spec.Needs.Policy.OnLost = agent.Stay
		u.submit("j", spec)
		u.upgradeServer()
		u.crash(u.a)
		u.bootAgent()
		u.expect("without", "without")
		u.setCut(false, "a")
		pass(time.Minute)
		u.expect("with")
	})
}

func TestARunningUnitShowsThatItsPortIsNotPrivateYet(t *testing.T) {
	inUpgrade(t, privatePorts, func(t *testing.T, u *upgrade) {
		u.submit("j", webServer)
		u.upgradeServer()
		u.expect("without")
		require.Contains(t, u.explanation("j"), "it now needs private ports, but keeps its earlier needs until its next start")
	})
}
