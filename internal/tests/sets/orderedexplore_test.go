package sets_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
)

// TestExploreOrdered is TestExplore for an ordered set.
func TestExploreOrdered(t *testing.T) {
	testenv.Long(t)
	e := controllertest.Explorer{Replays: 2, Quiet: 15 * time.Second}
	if !*allFaults {
		e.Only, e.Pairs = []string{"restart"}, -1
	}
	e.Explore(t, func(t *controllertest.T) {
		declared := declare(t, func() {})
		cp := controllertest.New(t, controllertest.Kinds(hosts.Kind(), servers.Kind(), sets.Kind().With(declared.Strategy())))
		require.NoError(t, simulateAgents(cp.Manager))
		cp.Start()
		controllertest.Create(cp, hosts, readyHost("a"))
		cp.Deploy(func(m *controller.Manager) error { return declared.AddController(m, unitset.Pool{}) })
		ignoreHistory(t)
		t.Invariant("one member at a time", func() error {
			page, err := client.For(cp.Client, servers).List(t.Context())
			starting := 0
			for _, s := range page.Items {
				if !s.Status.Available() && s.Spec.Version == "2" {
					starting++
				}
			}
			if starting > 1 {
				return errors.New("two members are down on the new template")
			}
			return err
		})
		change := func(edit func(*setSpec)) func() {
			return func() { controllertest.Mutate(cp, sets, "default", "web", func(s *set) { edit(&s.Spec) }) }
		}
		t.Step("create", func() { controllertest.Create(cp, sets, newSet(orderedSpec(3))) })
		t.Step("roll out", change(func(s *setSpec) { s.Template.Spec.Version = "2" }))
		t.Step("scale down", change(func(s *setSpec) { s.Replicas = new(int32(2)) }))
		t.Step("undo", change(func(s *setSpec) { s.Template.Spec.Version = "1" }))
		t.Step("delete", func() { controllertest.Delete(cp, sets, "default", "web") })
		t.Step("create again", func() { controllertest.Create(cp, sets, newSet(orderedSpec(2))) })
		require.Len(t, controllertest.List(cp, servers, "default"), 2)
	})
}
