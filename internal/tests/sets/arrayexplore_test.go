package sets_test

import (
	"context"
	"fmt"
	"sync"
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

// TestExploreArray is TestExplore for an array of three, whose index 2 fails.
func TestExploreArray(t *testing.T) {
	e := controllertest.Explorer{Replays: 2, Quiet: 10 * time.Second}
	if !*allFaults {
		e.Only, e.Pairs = []string{"restart"}, -1
	}
	e.Explore(t, func(t *controllertest.T) {
		declared := declare(t, func() {})
		cp := controllertest.New(t, controllertest.Kinds(hosts.Kind(), servers.Kind(), sets.Kind().With(declared.Strategy())))
		workers := &simulatedWorkers{finished: map[string]types.UID{}}
		require.NoError(t, workers.add(cp.Manager))
		cp.Start()
		cp.Deploy(func(m *controller.Manager) error { return declared.AddController(m, unitset.Pool{}) })
		for _, name := range unitsOfIndexes(0, 2) { // a finished unit that a user deletes must not return
			t.Ignore("Server default/" + name)
		}
		t.Invariant("each index runs once, and two at a time", func() error { return workers.check(t.Context(), cp.Client) })
		change := func(edit func(*setSpec)) func() {
			return func() { controllertest.Mutate(cp, sets, "default", "web", func(s *set) { edit(&s.Spec) }) }
		}
		endless := newSet(setSpec{Completions: new(int32(3)), Replicas: new(int32(2))})
		endless.Spec.Template.Spec.Version = "hangs"
		t.Step("run", func() {
			controllertest.Create(cp, sets, newSet(setSpec{Completions: new(int32(3)), Replicas: new(int32(2)), MaxFailedIndexes: 1}))
		})
		t.Step("delete", func() { controllertest.Delete(cp, sets, "default", "web") })
		t.Step("create again", func() { controllertest.Create(cp, sets, endless) })
		t.Step("suspend and resume", func() { // in one step, since a suspended array does not replace a unit that a fault deletes
			change(func(s *setSpec) { s.Suspended = true })()
			time.Sleep(2 * time.Second)
			change(func(s *setSpec) { s.Suspended = false })()
		})
		t.Step("cancel", change(func(s *setSpec) { s.Canceled = true }))
		require.Empty(t, controllertest.List(cp, servers, "default"))
	})
}

// simulatedWorkers end each unit within a second, unless it hangs.
type simulatedWorkers struct {
	mu       sync.Mutex
	finished map[string]types.UID // by owner and name
}

func runOf(s *server) string { return fmt.Sprint(controller.OwnerOf(s).UID, s.Name) }

func (w *simulatedWorkers) add(m *controller.Manager) error {
	units := controller.InformerFor(m, servers)
	reconcile := func(ctx context.Context, key controller.Key) (controller.Result, error) {
		s, ok := units.Get(key.Namespace, key.Name)
		if !ok || s.Status.Ended() {
			return controller.Result{}, nil
		}
		if left := time.Until(s.CreationTimestamp.Add(time.Second)); left > 0 {
			return controller.Result{RequeueAfter: left}, nil
		}
		status := agent.UnitStatus{Phase: agent.Succeeded, Agent: "a"}
		switch {
		case s.DeletionTimestamp != nil || s.Annotations[agentapi.ArrayAnnotation] == agentapi.Canceled:
			status.Phase = agent.Canceled
		case s.Spec.Version == "hangs":
			status.Phase = agent.Running
		case agent.Index(s) == 2:
			status.Phase = agent.Failed
		}
		s = servers.Copy(s)
		s.Status.UnitStatus = status
		_, err := client.For(m.Client(), servers).UpdateStatus(ctx, s)
		if err == nil && status.Ended() && status.Phase != agent.Canceled {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.finished[runOf(s)] = s.UID
		}
		return controller.Result{}, client.IgnoreNotFound(err)
	}
	_, err := controller.New(m, "workers", controller.ReconcilerFunc(reconcile), controller.Config{}, controller.For(servers))
	return err
}

func (w *simulatedWorkers) check(ctx context.Context, c client.Client) error {
	page, err := client.For(c, servers).List(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	active := map[types.UID]int{}
	for _, s := range page.Items {
		if earlier, ok := w.finished[runOf(s)]; ok && earlier != s.UID {
			return fmt.Errorf("%s runs again", s.Name)
		}
		if owner := controller.OwnerOf(s).UID; !s.Status.Ended() {
			if active[owner]++; active[owner] > 2 {
				return fmt.Errorf("%s runs beside two others", s.Name)
			}
		}
	}
	return err
}
