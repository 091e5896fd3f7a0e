package sets_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/restart"
)

// racingClient calls race before its first patch, when a restart has read the budget and has yet to spend it.
type racingClient struct {
	client.Client
	race func()
}

func (c *racingClient) Do(ctx context.Context, req *client.Request) (*client.Response, error) {
	if race := c.race; race != nil && req.Verb == client.Patch {
		c.race = nil
		race()
	}
	return c.Client.Do(ctx, req)
}

func (f *farm) planRestart(c client.Client) *restart.Set {
	plan, err := restart.NewSet(f.t.Context(), c, config().Agents[0].Runs[0].Untyped(), controller.KeyOf(f.set()))
	require.NoError(f.t, err)
	require.True(f.t, plan.InPlace())
	return plan
}

// beginRestart takes the first step of a restart, and lets the control plane and the agents react to it.
func (f *farm) beginRestart(plan *restart.Set) {
	pending, err := plan.Step(f.t.Context())
	require.NoError(f.t, err)
	require.Contains(f.t, pending, "to restart")
	f.Advance(time.Millisecond)
}

func (f *farm) starts(all ...*server) (starts []int32) {
	for _, s := range all {
		starts = append(starts, f.reread(s).Status.Starts)
	}
	return starts
}

// spreadOut creates a set of three units that fill one agent each.
func (f *farm) spreadOut(spec setSpec) (units []*server, agents map[string]*agenttest.Agent) {
	agents = map[string]*agenttest.Agent{}
	for _, name := range []string{"a", "b", "c"} {
		agents[name] = f.addHost(name, 1)
	}
	spec.Replicas = new(int32(3))
	f.create(spec)
	return f.running(), agents
}

func (f *farm) preempt(s *server) {
	needs := agent.Needs{Agent: s.Status.Agent, Resources: oneSlot, Priority: 1, Preempts: true}
	urgent := &server{Spec: serverSpec{Version: "1", Needs: needs}}
	urgent.Namespace, urgent.Name = "default", "urgent"
	_, err := client.For(f.Client(), servers).Create(f.t.Context(), urgent)
	require.NoError(f.t, err)
}

// raceTwoRestarts begins a restart of the first unit, which a restart of the second overtakes.
func (f *farm) raceTwoRestarts(units []*server) (overtaken, overtaking *restart.Set) {
	f.setBusy(true, units[0])
	overtaking = f.planRestart(f.Client())
	f.setBusy(false, units[0])
	overtaken = f.planRestart(&racingClient{Client: f.Client(), race: func() { f.beginRestart(overtaking) }})
	f.beginRestart(overtaken)
	return overtaken, overtaking
}

func TestTwoRestartsShareTheBudget(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		units, _ := f.spreadOut(withData(setSpec{}))
		bounds := f.observe()
		overtaken, overtaking := f.raceTwoRestarts(units)
		require.NoError(t, f.takeSteps(overtaken.Step))
		require.NoError(t, f.takeSteps(overtaking.Step))
		require.Equal(t, 2, bounds().fewestAvailable)
		require.Equal(t, []int32{2, 2, 2}, f.starts(units...))
	})
}

func TestSetCompletesAnInterruptedRestart(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		units, _ := f.spreadOut(withData(setSpec{}))
		f.beginRestart(f.planRestart(f.Client()))
		f.RestartControlPlane()
		bounds := f.observe()
		f.Advance(time.Minute)
		require.Equal(t, []int32{2, 2, 2}, f.starts(units...))
		require.Equal(t, 2, bounds().fewestAvailable)
	})
}

func TestRestartSharesTheBudgetWithAPreemption(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		units, _ := f.spreadOut(withData(setSpec{MinAvailable: amount("2")}))
		plan := f.planRestart(&racingClient{Client: f.Client(), race: func() {
			f.preempt(units[1])
			f.Advance(time.Millisecond)
		}})
		f.beginRestart(plan)
		f.Advance(time.Minute)
		require.False(t, f.reread(units[1]).Status.Available())
		require.Equal(t, []int32{1, 1}, f.starts(units[0], units[2]))
		pending, err := plan.Step(t.Context())
		require.NoError(t, err)
		require.Contains(t, pending, units[0].Name+" to restart")
		pending, err = plan.Step(t.Context())
		require.NoError(t, err)
		require.Equal(t, "2 units other than "+units[0].Name+" to be available, not 1", pending)
	})
}

// A unit still runs while its agent has yet to see the request for its restart.
func TestRequestedRestartTakesUpTheBudget(t *testing.T) {
	for name, disrupt := range map[string]func(*farm, *server){
		"drain":      func(f *farm, s *server) { f.changeOffer(s.Status.Agent, func(o *agent.Offer) { o.Evacuate = true }) },
		"preemption": (*farm).preempt,
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				units, agents := f.spreadOut(setSpec{MinAvailable: amount("2")})
				bounds := f.observe()
				agents[units[0].Status.Agent].Freeze()
				require.NoError(t, f.annotateRestart(units[0], 1))
				disrupt(f, units[1])
				f.Advance(10 * time.Second)
				agents[units[0].Status.Agent].Thaw()
				f.Advance(time.Minute)
				require.Equal(t, 2, bounds().fewestAvailable)
				require.Equal(t, []int32{2}, f.starts(units[0]))
				require.EqualValues(t, 2, f.set().Status.AvailableReplicas, "the other unit goes after the restart")
			})
		})
	}
}

func TestRestartByNameIgnoresTheBudget(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		units, _ := f.spreadOut(withData(setSpec{MinAvailable: amount("3")}))
		require.NoError(t, f.restartUnit(units[0]))
		require.Equal(t, []int32{2, 1, 1}, f.starts(units...))
	})
}

func (f *farm) proposeRestart(s *server) {
	_, err := client.For(f.Client(), servers).Mutate(f.t.Context(), s.Namespace, s.Name, func(s *server) error {
		metav1.SetMetaDataAnnotation(&s.ObjectMeta, agentapi.ProposedRestartAnnotation, agentapi.RunID(s.Status.Fence, s.Status.Starts))
		return nil
	})
	require.NoError(f.t, err)
}

func TestSetAcceptsAsManyRestartsAsItCanSpare(t *testing.T) {
	for name, test := range map[string]struct {
		spec setSpec
		busy bool
		want int
	}{
		"default":             {want: 2},
		"maxUnavailable":      {spec: setSpec{MaxUnavailable: amount("3")}, want: 3},
		"no maxUnavailable":   {spec: setSpec{MaxUnavailable: amount("0")}, want: 0},
		"minAvailable":        {spec: setSpec{MinAvailable: amount("7")}, want: 1},
		"entire minAvailable": {spec: setSpec{MinAvailable: amount("100%")}, want: 0},
		"ordered":             {spec: setSpec{Ordered: true}, want: 1},
		"busy":                {busy: true, want: 0},
	} {
		t.Run(name, func(t *testing.T) {
			inFarm(t, func(t *testing.T, f *farm) {
				f.addHost("a", 8)
				test.spec.Replicas = new(int32(8))
				f.create(test.spec)
				units := f.running()
				f.setBusy(test.busy, units...)
				bounds := f.observe()
				for _, s := range units {
					f.proposeRestart(s)
				}
				f.Advance(time.Minute)
				require.Equal(t, 8-test.want, bounds().fewestAvailable)
				for _, s := range f.servers() {
					require.EqualValues(t, 1+min(1, test.want), s.Status.Starts)
					require.Equal(t, test.want == 0 && !test.busy, s.Annotations[agentapi.ProposedRestartAnnotation] != "")
				}
			})
		})
	}
}

// The default maxUnavailable of a small pool is 0 in its rollouts, and must not keep its units from restarting.
func TestRestartOfASetWithSpareUnits(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.addHost("a", 5)
		f.create(withData(setSpec{Spare: &agent.Spare{Units: *amount("2"), Max: 5}}))
		units := f.running()
		require.NoError(t, f.takeSteps(f.planRestart(f.Client()).Step))
		require.Equal(t, []int32{2, 2}, f.starts(units...))
	})
}

func TestProposalBesideARequestRestartsOnce(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		units, agents := f.spreadOut(withData(setSpec{}))
		agents[units[0].Status.Agent].Freeze()
		require.NoError(t, f.annotateRestart(units[0], 1))
		f.proposeRestart(units[0])
		f.Advance(time.Second)
		agents[units[0].Status.Agent].Thaw()
		f.Advance(time.Minute)
		require.Equal(t, []int32{2, 1, 1}, f.starts(units...))
	})
}
