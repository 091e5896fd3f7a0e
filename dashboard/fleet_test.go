package dashboard_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/dashboard"
	"github.com/keelson-dev/keelson/internal/plane/adminapi"
)

type taskSpec struct {
	GPUs int64 `json:"gpus"`
}

type (
	task   = kind.Object[taskSpec, agent.UnitStatus]
	worker = kind.Object[struct{}, struct{}]
)

var (
	tasks = kind.Must(kind.Define[taskSpec, agent.UnitStatus]("example.com/v1", "Task"))

	// The kind has a column of its own, so nothing in its table shows that an agent is lost.
	workers = kind.Must(kind.Define[struct{}, struct{}]("example.com/v1", "Worker")).ClusterScoped().With(kind.Strategy{
		Columns: []kind.Column{{Name: "Rack", Cell: func(kind.Instance, time.Time) any { return "r1" }}},
	})
)

// fleetConfig runs tasks on workers that have four GPUs each. The task sleeps has lasting data, and falls asleep.
func fleetConfig() controlplane.Config {
	needs := func(t *task) agent.Needs {
		n := agent.Needs{Resources: agent.Resources{"gpu": t.Spec.GPUs}, Policy: agent.Policy{OnLost: agent.Stay, Restart: agent.OnFailure}}
		if t.Name == "sleeps" {
			n.Data.Keep, n.Ports, n.SleepAfter = true, []agent.Port{{Name: "web"}}, 10*time.Second
		}
		return n
	}
	return controlplane.Config{
		Tokens: tokens(), Kinds: []*kind.Kind{workers.Kind(), tasks.Kind()},
		Agents: []controlplane.Agents{{
			Kind:  workers.Kind(),
			Offer: agent.Offers(func(*worker) agent.Offer { return agent.Offer{Resources: agent.Resources{"gpu": 4}} }),
			Runs:  []agent.AnyUnits{agent.Units[*task]{Kind: tasks, Needs: needs}},
		}},
	}
}

// agentConfig is for a worker on which the task crashes fails once, and the task crashloop always.
func agentConfig(name string) agent.Config {
	runner := agent.Runner[*task]{Kind: tasks, Run: func(ctx context.Context, t *agent.Task[*task]) error {
		_, _ = fmt.Fprintln(t.Log, "output", t.Unit.Status.Starts)
		if t.Unit.Name == "crashloop" || (t.Unit.Name == "crashes" && t.Unit.Status.Starts == 1) {
			return errors.New("out of ink")
		}
		<-ctx.Done()
		return nil
	}}
	w := workers.New()
	w.Name = name
	return agent.Config{Kind: workers.Kind(), Object: w, Runners: []agent.AnyRunner{runner}}
}

// startFleet runs the agents a and b, on which three tasks of three GPUs do not all fit.
func startFleet(t *testing.T) (*agenttest.Fleet, map[string]*agenttest.Agent) {
	fleet := agenttest.New(t, fleetConfig())
	agents := map[string]*agenttest.Agent{}
	for _, name := range []string{"a", "b"} {
		agents[name] = fleet.AddAgent(agentConfig(name))
	}
	for _, name := range []string{"one", "two", "three"} {
		createTask(t, fleet.Client(), "default", name, 3)
		fleet.Advance(5 * time.Second)
	}
	return fleet, agents
}

func createTask(t *testing.T, c client.Client, namespace, name string, gpus int64) {
	unit := tasks.New()
	unit.Namespace, unit.Name, unit.Spec.GPUs = namespace, name, gpus
	_, err := client.For(c, tasks).Create(t.Context(), unit)
	require.NoError(t, err)
}

// grantTasks lets bob use the tasks of a namespace, which it creates.
func grantTasks(t *testing.T, cp *controlplane.ControlPlane, namespace, verbs string) {
	_, err := client.Apply(t.Context(), cp.Client(), cp.Kinds(), fmt.Appendf(nil, `{apiVersion: v1, kind: Namespace, metadata: {name: %[1]s}}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: {name: bob, namespace: %[1]s},
 rules: [{apiGroups: [example.com], resources: [tasks], verbs: [%[2]s]}]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: bob, namespace: %[1]s},
 roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: bob}, subjects: [{kind: User, name: bob}]}`, namespace, verbs))
	require.NoError(t, err)
	synctest.Wait()
}

func TestPageOfAUnitListsNoOtherUnits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet, _ := startFleet(t)
		var lists atomic.Int32
		api := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasSuffix(r.URL.Path, "/tasks") {
				lists.Add(1)
			}
			fleet.ControlPlane().ServeHTTP(w, r)
		})
		ann := logIn(t, dashboard.New(api), "admin-token")
		require.Contains(t, ann.text("?kind=tasks.example.com&object=default/three"), "Waiting")
		require.Zero(t, lists.Load())
	})
}

func TestOverviewOfAgents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet, agents := startFleet(t)
		ann := logIn(t, dashboard.New(fleet.ControlPlane()), "admin-token")
		overview := ann.text("?")
		require.Contains(t, overview, "gpu requested 75% 6 of 8")
		require.Contains(t, overview, "Workers a Ready gpu 3 of 4 b Ready gpu 3 of 4 2 of 2 ready")
		require.Regexp(t, `Queue Task three default position 1, created 5s ago .*Insufficient gpu.* 1 waiting`, overview)
		require.Contains(t, ann.text("?kind=tasks.example.com&object=default/three"), "gpu: requests 3; 1 of 4 free")
		require.Contains(t, ann.text("?kind=workers.example.com&object=a"), "Requested capacity gpu 3 of 4")
		require.Equal(t, []string{"three"}, ann.names("?kind=tasks.example.com&q=is:unhealthy"))

		agents["b"].Cut()
		fleet.Advance(2 * time.Minute)
		overview = ann.text("?")
		require.Contains(t, overview, "gpu requested 75% 3 of 4")
		require.Contains(t, overview, "Overview 1 failure Needs attention MachineNotReady Worker b")
		require.NotContains(t, overview, adminapi.ProblemBegan)
		require.Regexp(t, `Task \w+ default AgentLost`, ann.text("?view=search&q=is:unhealthy"))
		require.Contains(t, overview, "1 of 2 ready")

		_, err := client.For(fleet.Client(), workers).Mutate(t.Context(), "", "a", func(w *worker) error {
			w.Labels["agent.keelson.dev/evacuate"] = "true"
			return nil
		})
		require.NoError(t, err)
		require.Regexp(t, `a Draining .*0 of 2 ready`, ann.text("?"))
	})
}

func TestLastFailureOfAUnit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet, _ := startFleet(t)
		createTask(t, fleet.Client(), "default", "crashes", 0)
		fleet.Advance(30 * time.Second)
		ann := logIn(t, dashboard.New(fleet.ControlPlane()), "admin-token")
		const page = "?kind=tasks.example.com&object=default/"
		require.Regexp(t, `Last failure Error start 1 on [ab] \d+s ago out of ink output 1 Show its log`, ann.text(page+"crashes"))
		require.Contains(t, ann.text(page+"crashes&tab=Logs"), "Show failed run output 1 output 2")
		require.Contains(t, ann.text(page+"crashes&tab=Logs&previous=true"), "Show current run output 1 Up to")
		require.NotContains(t, ann.text(page+"one"), "Last failure")
	})
}

func TestApplicationsTitleLinksAndHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fleet, agents := startFleet(t)
		ui, err := dashboard.NewWithConfig(fleet.ControlPlane(), dashboard.Config{
			Title: "Render <farm>",
			Links: []dashboard.Link{{Title: "Runbook", URL: "https://example.com/runbook"}},
			Health: []dashboard.HealthCheck{
				dashboard.HealthOf(tasks, func(t *task) dashboard.Health {
					if t.Name == "three" {
						panic("oops")
					}
					return dashboard.Health{Level: dashboard.LevelHealthy, State: "Rendering"}
				}),
				dashboard.HealthOf(workers, func(w *worker) dashboard.Health {
					return dashboard.Health{Level: dashboard.LevelWarning, State: "Hot", Message: w.Name + " is at 90 °C."}
				}),
			},
		})
		require.NoError(t, err)
		require.Contains(t, (&tab{t: t, ui: ui}).source("?", http.StatusUnauthorized), "Log in · Render &lt;farm&gt;")
		ann := logIn(t, ui, "admin-token")
		require.Contains(t, ann.source("?", http.StatusOK), `href="https://example.com/runbook"`)
		require.Contains(t, ann.text("?"), "Hot Worker a a is at 90 °C.")
		require.Contains(t, ann.text("?"), "health check failed: oops")
		require.Equal(t, "good Rendering", ann.badge("?kind=tasks.example.com&object=default/one"))

		agents["a"].Cut()
		fleet.Advance(2 * time.Minute)
		require.Equal(t, "bad Not ready", ann.badge("?kind=workers.example.com&object=a"))
	})
}

func TestInvalidConfig(t *testing.T) {
	healthy := dashboard.HealthOf(tasks, func(*task) dashboard.Health { return dashboard.Health{} })
	for field, configs := range map[string][]dashboard.Config{
		"Config.Links[0]":  {{Links: []dashboard.Link{{Title: "a", URL: "javascript:alert(1)"}}}, {Links: []dashboard.Link{{URL: "/a"}}}},
		"Config.Health[0]": {{Health: []dashboard.HealthCheck{{}}}, {Health: []dashboard.HealthCheck{dashboard.HealthOf(tasks, nil)}}},
		"Config.Health[1]": {{Health: []dashboard.HealthCheck{healthy, healthy}}},
	} {
		for _, cfg := range configs {
			_, err := dashboard.NewWithConfig(http.NotFoundHandler(), cfg)
			require.ErrorContains(t, err, field)
		}
	}
}
