package sets_test

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
)

var allFaults = flag.Bool("all-faults", false, "explore the set controller with all single faults, and with pairs")

// TestExplore explores the controller alone, by default only with restarts. Simulated agents start each unit within a second.
func TestExplore(t *testing.T) {
	e := controllertest.Explorer{Replays: 2, Quiet: 10 * time.Second}
	if !*allFaults {
		e.Only, e.Pairs = []string{"restart"}, -1
	}
	for name, spec := range map[string]setSpec{
		"replicas": {Replicas: new(int32(2)), MaxSurge: amount("1"), MaxUnavailable: amount("0")},
		"perAgent": {PerAgent: true, MaxSurge: amount("1")},
	} {
		t.Run(name, func(t *testing.T) { e.Explore(t, func(t *controllertest.T) { scenario(t, spec) }) })
	}
}

func scenario(t *controllertest.T, spec setSpec) {
	declared := declare(t, func() {})
	cp := controllertest.New(t, controllertest.Kinds(hosts.Kind(), servers.Kind(), sets.Kind().With(declared.Strategy())))
	require.NoError(t, simulateAgents(cp.Manager))
	cp.Start()
	for _, name := range []string{"a", "b"} {
		controllertest.Create(cp, hosts, readyHost(name))
	}
	cp.Deploy(func(m *controller.Manager) error { return declared.AddController(m, unitset.Pool{}) })
	ignoreHistory(t)
	t.Invariant("the surge", func() error {
		page, err := client.For(cp.Client, servers).List(t.Context())
		owned := map[types.UID]int{} // those of a deleted set wait for the garbage collector
		for _, s := range page.Items {
			owner := controller.OwnerOf(s).UID
			if owned[owner]++; owned[owner] > 3 {
				return errors.New("a set has more than 3 units")
			}
		}
		return err
	})
	roll := func(version string) func() {
		return func() {
			controllertest.Mutate(cp, sets, "default", "web", func(s *set) { s.Spec.Template.Spec.Version = version })
		}
	}
	t.Step("create", func() { controllertest.Create(cp, sets, newSet(spec)) })
	t.Step("roll out", roll("2"))
	t.Step("undo", roll("1"))
	t.Step("delete", func() { controllertest.Delete(cp, sets, "default", "web") })
	t.Step("create again", func() { controllertest.Create(cp, sets, newSet(spec)) })
	require.Len(t, controllertest.List(cp, servers, "default"), 2)
}

// ignoreHistory ignores what depends on the templates that the controller has seen. One that it never saw gets no revision, and a unit
// needs a proof only if it was created while another template was stable.
func ignoreHistory(t *controllertest.T) {
	t.Ignore("Fleet default/web", "status.history", "status.revision", "status.stableRevision")
	t.Ignore("Server", "metadata.annotations."+agentapi.ProofAnnotation)
}

func simulateAgents(m *controller.Manager) error {
	units := controller.InformerFor(m, servers)
	reconcile := func(ctx context.Context, key controller.Key) (controller.Result, error) {
		s, ok := units.Get(key.Namespace, key.Name)
		if !ok {
			return controller.Result{}, nil
		}
		if left := time.Until(s.CreationTimestamp.Add(time.Second)); left > 0 {
			return controller.Result{RequeueAfter: left}, nil
		}
		return controller.Result{}, controller.WriteStatus(ctx, m.Client(), servers, s, func(s *server) {
			s.Status.Phase, s.Status.Ready, s.Status.Agent = agent.Running, true, cmp.Or(s.Annotations[agentapi.AgentAnnotation], "a")
		})
	}
	_, err := controller.New(m, "agents", controller.ReconcilerFunc(reconcile), controller.Config{}, controller.For(servers))
	return err
}
