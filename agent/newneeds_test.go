package agent_test

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	coordinationv1 "k8s.io/api/coordination/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

// newNeed is a need that a release of the application adds to all units.
type newNeed struct {
	name    string // in messages
	feature string // that earlier agents lack
	add     func(*agent.Needs)
	has     func(*task) bool
}

var (
	privatePorts = newNeed{
		name: "private ports", feature: agentapi.PrivatePortsFeature,
		add: func(n *agent.Needs) { n.Ports = []agent.Port{{Name: "web", Private: true}} },
		has: func(t *task) bool { return netip.MustParseAddrPort(t.Unit.Status.Address("web")).Addr().IsLoopback() },
	}
	unitTokens = newNeed{
		name: "tokens", feature: agentapi.TokensFeature,
		add: func(n *agent.Needs) { n.Tokens = []string{"files"} },
		has: func(t *task) bool {
			_, err := t.Token("files")
			return err == nil
		},
	}
	newNeeds = []newNeed{
		privatePorts, unitTokens,
		{
			name: "a period for draining", feature: agentapi.DrainFeature,
			add: func(n *agent.Needs) { n.DrainPeriod = time.Second },
			has: func(t *task) bool { return t.Unit.Status.Keelson.DrainPeriod != nil },
		},
		{
			name: "a timeout", feature: agentapi.TimeoutFeature,
			add: func(n *agent.Needs) { n.Timeout = 24 * time.Hour },
			has: func(t *task) bool { return t.Unit.Status.Keelson.Timeout != nil },
		},
		{
			name: "lasting data", feature: agentapi.DataFeature,
			add: func(n *agent.Needs) { n.Data.Keep = true },
			has: func(t *task) bool { return t.DataDir != "" },
		},
		{
			name: "ports", feature: agentapi.PortsFeature,
			add: func(n *agent.Needs) { n.Ports = []agent.Port{{Name: "web"}} },
			has: func(t *task) bool { return t.Unit.Status.Address("web") != "" },
		},
		{
			name: "sleep", feature: agentapi.SleepFeature,
			add: func(n *agent.Needs) { n.SleepAfter = 24 * time.Hour },
			has: func(t *task) bool { return t.Unit.Status.Keelson.SleepAfter != nil },
		},
		{
			name: "its peers", feature: agentapi.PeersFeature,
			add: func(n *agent.Needs) { n.Peers = true },
			has: func(t *task) bool { return t.Unit.Status.Keelson.Group != "" },
		},
	}
)

// upgrade is a farm with the agent a, in which the application and the agent can each be of an earlier or a new release.
type upgrade struct {
	*farm
	need newNeed
	a    *host

	newApp, newAgent atomic.Bool
	dropsRecords     atomic.Bool // as a member of an earlier release does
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
	hideFeature := func(_ context.Context, r *admission.Request) error {
		if lease, ok := r.Object.(*coordinationv1.Lease); ok && !u.newAgent.Load() && strings.HasPrefix(r.User.Name, "system:agent:") {
			state := agentapi.StateOf(lease)
			state.Features = slices.DeleteFunc(state.Features, func(feature string) bool { return feature == u.need.feature })
			agentapi.SetState(lease, state)
		}
		return nil
	}
	dropRecord := func(_ context.Context, r *admission.Request) error {
		if j, ok := r.Object.(*job); ok && u.dropsRecords.Load() && j.Status.Keelson != nil {
			j.Status.Keelson.Required = ""
		}
		return nil
	}
	cfg.Admission = []admission.Plugin{{Name: "Earlier", Mutate: hideFeature, Validate: dropRecord}}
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

func (u *upgrade) restartServer(newApp bool) {
	u.stop()
	u.newApp.Store(newApp)
	u.dropsRecords.Store(false)
	u.start()
	pass(20 * time.Second)
}

func (u *upgrade) restartAgent(newAgent bool) {
	require.NoError(u.t, u.a.stop())
	u.bootAgent(newAgent)
}

func (u *upgrade) bootAgent(newAgent bool) {
	u.newAgent.Store(newAgent)
	u.a = u.boot(u.a.cfg)
	pass(20 * time.Second)
}

func (u *upgrade) explanation(name string) string {
	e, err := u.cp.ExplainObject(u.t.Context(), u.job(name))
	require.NoError(u.t, err)
	return fmt.Sprintf("%+v", e)
}

func (u *upgrade) suspendAndResume() {
	require.NoError(u.t, u.edit(func(s *jobSpec) { s.Needs.Suspended = true }))
	u.requireState("j", agent.Waiting, "")
	require.NoError(u.t, u.edit(func(s *jobSpec) { s.Needs.Suspended = false }))
}

func (u *upgrade) awaitSleep() {
	pass(sleeper.Needs.SleepAfter + time.Minute)
	require.True(u.t, u.job("j").Status.Asleep())
}

// requireNoWakeUp dials the job j, which must wait for an upgrade of its agent.
func (u *upgrade) requireNoWakeUp() {
	ctx, cancel := context.WithTimeout(u.t.Context(), 20*time.Second)
	defer cancel()
	_, err := u.jobs().Dial(ctx, "default", "j", "web")
	require.Error(u.t, err)
	u.requireState("j", agent.Waiting, "")
	require.Contains(u.t, u.job("j").Status.Message, "ran an earlier release")
	u.expect()
}

var (
	webServer = jobSpec{Needs: agent.Needs{Ports: []agent.Port{{Name: "web"}}, Policy: agent.Policy{Restart: agent.Always}}}

	// sleeper is pinned to its agent by its data.
	sleeper = jobSpec{Needs: agent.Needs{
		Ports: webServer.Needs.Ports, Policy: webServer.Needs.Policy, SleepAfter: 2 * time.Minute, Data: agent.Data{Keep: true},
	}}
)

func TestAUnitKeepsItsNeedsUntilItsAgentIsUpgraded(t *testing.T) {
	for _, need := range newNeeds {
		t.Run(need.name, func(t *testing.T) {
			if need.name != privatePorts.name {
				testenv.Long(t)
			}
			inUpgrade(t, need, func(t *testing.T, u *upgrade) {
				spec := webServer
				spec.Needs.Busy = true
				if need.feature == agentapi.PortsFeature {
					spec.Needs.Ports = nil
				}
				u.submit("j", spec)
				u.expect("without")

				u.restartServer(true)
				u.expect()
				u.requireState("j", agent.Running, "a")
				warning := "it now needs " + need.name +
					", but keeps its earlier needs because a runs an earlier release: upgrade that agent"
				require.Contains(t, u.events(), "j: On a: "+warning)
				require.Contains(t, u.explanation("j"), warning)

				u.restartAgent(false)
				u.expect("without")
				u.suspendAndResume()
				u.expect("without")

				u.restartAgent(true)
				u.expect("with")
				require.NotContains(t, u.explanation("j"), "earlier needs")

				u.restartAgent(false)
				u.restartServer(true)
				u.expect()
				u.requireState("j", agent.Waiting, "")

				u.restartServer(false)
				if need.feature != agentapi.DataFeature { // a unit's data outlasts the need
					u.expect("without")
					u.restartServer(true)
					u.suspendAndResume()
					u.expect("without")
				}
			})
		})
	}
}

func TestANewUnitWaitsForAnUpgradedAgent(t *testing.T) {
	inUpgrade(t, privatePorts, func(t *testing.T, u *upgrade) {
		u.restartServer(true)
		u.submit("j", webServer)
		u.expect()
		e, err := u.cp.Explain(t.Context(), u.job("j"))
		require.NoError(t, err)
		require.Contains(t, e.Message, ": 1 machine(s) ran an earlier release, which publishes private ports.")
		u.restartAgent(true)
		u.expect("with")
	})
}

func TestAUnitKeepsItsNeedsOnlyOnItsOwnAgent(t *testing.T) {
	inUpgrade(t, privatePorts, func(t *testing.T, u *upgrade) {
		u.submit("j", webServer)
		u.host("b", withRunner(agent.Runner[*job]{Run: u.run}))
		u.restartServer(true)
		require.NoError(t, u.edit(func(s *jobSpec) { s.Needs.Agent = "b" }))
		pass(20 * time.Second)
		u.requireState("j", agent.Waiting, "")
		u.expect("without")
	})
}

func TestASleepingUnitWakesWithItsEarlierNeeds(t *testing.T) {
	for _, recorded := range []bool{true, false} {
		t.Run(fmt.Sprint("recorded=", recorded), func(t *testing.T) {
			inUpgrade(t, privatePorts, func(t *testing.T, u *upgrade) {
				u.dropsRecords.Store(!recorded)
				u.submit("j", sleeper)
				u.awaitSleep()
				require.Equal(t, recorded, u.job("j").Status.Keelson.Required != "")
				u.restartServer(true)
				for range 2 {
					requireShouts(t, u.dialWeb(), "hello")
					u.awaitSleep()
				}
				u.expect("without", "without", "without")

				u.restartAgent(true)
				u.dropsRecords.Store(!recorded)
				requireShouts(t, u.dialWeb(), "hello")
				u.awaitSleep()
				u.expect("with")

				u.restartServer(true)
				u.restartAgent(false)
				u.requireNoWakeUp()
			})
		})
	}
}

func TestANeedThatAUserAddsIsNeverWithheld(t *testing.T) {
	inUpgrade(t, unitTokens, func(t *testing.T, u *upgrade) {
		addTokens := func(s *jobSpec) { unitTokens.add(&s.Needs) }
		u.submit("j", sleeper)
		u.expect("without")
		require.ErrorContains(t, u.edit(addTokens), "upgrade that agent")
		u.awaitSleep()
		require.NoError(t, u.edit(addTokens))
		u.restartServer(false)
		u.requireNoWakeUp()
		u.restartAgent(true)
		u.expect("with")
	})
}

func TestANewPrivatePortIsNotPublished(t *testing.T) {
	need := privatePorts
	need.add = func(n *agent.Needs) {
		n.Ports = []agent.Port{{Name: "web", Private: true}, {Name: "admin", Private: true}}
	}
	inUpgrade(t, need, func(t *testing.T, u *upgrade) {
		u.submit("j", sleeper)
		u.restartServer(true)
		u.restartAgent(false)
		require.Equal(t, sleeper.Needs.Ports, u.job("j").Status.Keelson.Ports)
		u.awaitSleep()
		requireShouts(t, u.dialWeb(), "hello")
		require.Equal(t, sleeper.Needs.Ports, u.job("j").Status.Keelson.Ports)
	})
}

func TestAUnitWithoutItsNewPortDoesNotSleep(t *testing.T) {
	need := privatePorts
	need.add = func(n *agent.Needs) {
		n.Ports, n.SleepAfter = append(slices.Clone(n.Ports), agent.Port{Name: "web", Private: true}), time.Minute
	}
	need.has = func(t *task) bool { return t.Unit.Status.Address("web") != "" }
	inUpgrade(t, need, func(t *testing.T, u *upgrade) {
		u.submit("j", jobSpec{Needs: agent.Needs{Ports: []agent.Port{{Name: "game", UDP: true}}, Policy: webServer.Needs.Policy}})
		u.restartServer(true)
		u.restartAgent(false)
		pass(5 * time.Minute)
		require.False(t, u.job("j").Status.Asleep(), "no connection could wake it")
		u.requireState("j", agent.Running, "a")
		u.expect("without", "without")
	})
}

func TestTheStartAfterACrashHasTheNewNeeds(t *testing.T) {
	for _, need := range []newNeed{privatePorts, unitTokens} {
		t.Run(need.name, func(t *testing.T) {
			inUpgrade(t, need, func(_ *testing.T, u *upgrade) {
				u.submit("j", webServer)
				u.restartServer(true)
				u.crash(u.a)
				u.setCut(false, "a")
				u.requireState("j", agent.Running, "a")
				u.bootAgent(true)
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
		u.restartServer(true)
		u.crash(u.a)
		u.bootAgent(true)
		u.expect("without", "without")
		u.setCut(false, "a")
		pass(time.Minute)
		u.expect("with")
	})
}

func TestARunningUnitShowsThatItsPortIsNotPrivateYet(t *testing.T) {
	inUpgrade(t, privatePorts, func(t *testing.T, u *upgrade) {
		u.restartAgent(true)
		u.submit("j", webServer)
		u.restartServer(true)
		u.expect("without")
		require.Contains(t, u.explanation("j"), "it now needs private ports, but keeps its earlier needs until its next start")
	})
}

func TestSetsKeepTheirUnitsOnAnEarlierAgent(t *testing.T) {
	for name, shape := range map[string]func(*crew){
		"replicas":  func(*crew) {},
		"ordered":   func(c *crew) { c.Spec.Ordered = true },
		"per-agent": func(c *crew) { c.Spec.PerAgent, c.Spec.Replicas = true, nil },
	} {
		t.Run(name, func(t *testing.T) {
			inUpgrade(t, privatePorts, func(t *testing.T, u *upgrade) {
				set, sets := newCrew("c", 1, webServer), func() client.Typed[*crew] { return client.For(u.cp.Client(), crews) }
				shape(set)
				_, err := sets().Create(t.Context(), set)
				require.NoError(t, err)
				pass(time.Minute)
				u.restartServer(true)
				pass(time.Minute)
				u.expect("without")
				set, err = sets().Get(t.Context(), "default", "c")
				require.NoError(t, err)
				require.EqualValues(t, 1, set.Status.DesiredReplicas)
				require.EqualValues(t, 1, set.Status.AvailableReplicas)

				u.restartAgent(false)
				u.expect("without")
				u.restartAgent(true)
				u.expect("with")
			})
		})
	}
}
