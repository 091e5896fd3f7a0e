package app_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/app"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// servingNeeds gives each task a GPU. Its script is "model" or a kind of evaluation, and after an @ the agent that it needs.
func servingNeeds(t *task) agent.Needs {
	what, pin, _ := strings.Cut(t.Spec.Script, "@")
	n := agent.Needs{Resources: agent.Resources{"gpu": 1}, Agent: pin, Busy: what == "busy"}
	switch what {
	case "model":
		n.Priority, n.Preempts, n.SleepAfter, n.Ports = 100, true, time.Minute, []agent.Port{{Name: "http"}}
		n.Policy.Restart = agent.Always
	case "stay":
		n.Priority, n.Policy.OnLost = -1, agent.Stay
	}
	n.Policy.GraceSeconds = 60
	return n
}

// servingSite has a tenant with a quota of two GPUs, two machines with two each, and the tenant's model asleep.
type servingSite struct {
	*agenttest.Fleet
	t         *testing.T
	machines  map[string]*agenttest.Agent
	parts     app.Parts
	preempted atomic.Int32
}

var twoGPUs = plugins.Quota{"default": {"gpu": resource.MustParse("2")}}

func newServingSite(t *testing.T, quota scheduler.Plugin, model string) *servingSite {
	s := &servingSite{t: t, machines: map[string]*agenttest.Agent{}}
	route := func(*http.Request, client.Client) (gateway.Target, error) {
		return gateway.Target{Namespace: "default", Set: "chat", Port: "http"}, nil
	}
	s.parts = app.Parts{
		app.Agents(hosts).WithOffer(func(*host) agent.Offer { return agent.Offer{Resources: agent.Resources{"gpu": 2}} }),
		app.Units(tasks).WithNeeds(servingNeeds).WithSets(taskSets).WithRun(s.run),
		gateway.Define(tasks, route),
	}
	s.Fleet = agenttest.New(t, controlplane.Config{Parts: s.parts, Agents: []controlplane.Agents{{Stages: []scheduler.Plugin{quota}}}})
	for _, name := range []string{"a", "b"} {
		s.machines[name] = s.Join(name)
	}
	s.keep("chat", func(spec *agent.SetSpec[taskSpec]) { spec.Template.Spec.Script = model })
	s.Advance(5 * time.Minute)
	return s
}

// run serves a model. An evaluation takes 20 seconds to stop.
func (s *servingSite) run(ctx context.Context, t *agent.Task[*task]) error {
	if !strings.HasPrefix(t.Unit.Spec.Script, "model") {
		if <-ctx.Done(); errors.Is(context.Cause(ctx), agent.ErrEvicted) {
			s.preempted.Add(1)
			time.Sleep(20 * time.Second)
		}
		return nil
	}
	listener, err := t.Listen("http")
	if err == nil {
		_ = http.Serve(listener, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	}
	return err
}

func (s *servingSite) keep(name string, change func(*agent.SetSpec[taskSpec])) {
	_, err := client.For(s.Client(), taskSets).CreateOrUpdate(s.t.Context(), "default", name, func(set *taskSet) error {
		change(&set.Spec)
		return nil
	})
	require.NoError(s.t, err)
}

// evaluate starts a task for each script, named after its first word.
func (s *servingSite) evaluate(scripts ...string) {
	for _, script := range scripts {
		name, _, _ := strings.Cut(script, "@")
		require.NoError(s.t, create(s.t, s.Client(), tasks, name, taskSpec{Script: script}))
		agenttest.WaitFor(s.Fleet, tasks, "default", name, func(u *task) bool { return u.Status.Phase == agent.Running })
		s.Advance(time.Second)
	}
}

// request sends a request to the model, and returns a function that waits for its status code.
func (s *servingSite) request() func() int {
	server, err := gateway.NewServer(s.Client(), s.parts, gateway.ServerConfig{Config: gateway.Config{WaitTimeout: 2 * time.Minute}})
	require.NoError(s.t, err)
	ctx, stop := context.WithCancel(s.t.Context())
	stopped, w := make(chan error), httptest.NewRecorder()
	go func() { stopped <- server.Run(ctx) }()
	require.NoError(s.t, server.Ready(ctx))
	go func() {
		defer stop()
		server.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://chat.localhost", nil))
	}()
	return func() int {
		require.NoError(s.t, <-stopped)
		return w.Code
	}
}

func (s *servingSite) phaseOf(name string) agent.Phase {
	return statusAfter(s.t, s.Fleet, 0, name).Phase
}

func TestAModelWakesWithinItsQuota(t *testing.T) {
	for name, tc := range map[string]struct {
		quota       scheduler.Plugin
		model       string
		evaluations []string
		victim      string
	}{
		"not by default":     {twoGPUs, "model", []string{"old", "new"}, ""},
		"the newest leaves":  {twoGPUs.WithPreemption(), "model", []string{"old", "new"}, "new"},
		"on another machine": {twoGPUs.WithPreemption(), "model@a", []string{"old@b", "new@b"}, "new"},
		"no busy one":        {twoGPUs.WithPreemption(), "model", []string{"old", "busy"}, "old"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newServingSite(t, tc.quota, tc.model)
				s.evaluate(tc.evaluations...)
				code := s.request()()
				if tc.victim == "" {
					require.Equal(t, http.StatusServiceUnavailable, code)
					require.Zero(t, s.preempted.Load())
					return
				}
				require.Equal(t, http.StatusOK, code)
				require.Equal(t, agent.Waiting, s.phaseOf(tc.victim))

				s.Advance(10 * time.Minute)
				require.Equal(t, agent.Running, s.phaseOf(tc.victim), "it gets the quota back when the model sleeps")
				require.EqualValues(t, 1, s.preempted.Load())
			})
		})
	}
}

func TestARestartedSchedulerEvictsNoSecondUnitForTheQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServingSite(t, twoGPUs.WithPreemption(), "model@a")
		s.evaluate("old@b", "new@b")
		s.keep("chat", func(spec *agent.SetSpec[taskSpec]) { spec.MinAwake = 1 })
		s.Advance(5 * time.Second)
		require.EqualValues(t, 1, s.preempted.Load())

		s.RestartControlPlane()
		require.Equal(t, http.StatusOK, s.request()())
		require.EqualValues(t, 1, s.preempted.Load())
	})
}

func TestAVictimOnALostAgentFreesItsQuota(t *testing.T) {
	for _, silence := range []time.Duration{time.Second, 5 * time.Minute} { // it is lost after its eviction, or before
		synctest.Test(t, func(t *testing.T) {
			s := newServingSite(t, twoGPUs.WithPreemption(), "model@a")
			s.evaluate("stay@b", "other@a")
			s.machines["b"].Cut()
			s.Advance(silence)
			require.Equal(t, http.StatusOK, s.request()())
			require.Equal(t, agent.Waiting, s.phaseOf("stay"))
			require.Equal(t, agent.Running, s.phaseOf("other"))
		})
	}
}

func TestTheQuotaPreemptsWithinTheBudgetOfASet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServingSite(t, twoGPUs.WithPreemption(), "model")
		s.keep("evaluations", func(spec *agent.SetSpec[taskSpec]) {
			spec.Template.Spec.Script, spec.Replicas, spec.MinAvailable = "evaluation", new(int32(2)), new(intstr.FromInt32(2))
		})
		s.Advance(time.Minute)
		code := s.request()
		s.Advance(30 * time.Second)
		require.Zero(t, s.preempted.Load())

		s.keep("evaluations", func(spec *agent.SetSpec[taskSpec]) { spec.MinAvailable = new(intstr.FromInt32(1)) })
		require.Equal(t, http.StatusOK, code())
		require.EqualValues(t, 1, s.preempted.Load())
	})
}
