package sets_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/controlplane"
)

type (
	hostSpec struct {
		Offer agent.Offer `json:"offer"`
	}
	serverSpec struct {
		Version string      `json:"version"` // "hangs" never becomes ready, and "fails" exits at once
		Needs   agent.Needs `json:"needs"`
	}
	serverStatus struct {
		agent.UnitStatus `json:",inline"`
		Busy             bool  `json:"busy,omitempty"`
		Cost             int32 `json:"cost,omitempty"`
	}
	host    = kind.Object[hostSpec, struct{}]
	server  = kind.Object[serverSpec, serverStatus]
	set     = agent.Set[serverSpec]
	setSpec = agent.SetSpec[serverSpec]
)

var (
	hosts   = kind.Must(kind.Define[hostSpec, struct{}]("example.com/v1", "Host")).ClusterScoped()
	servers = kind.Must(kind.Define[serverSpec, serverStatus]("example.com/v1", "Server"))
	sets    = kind.Must(agent.DefineSet[serverSpec](servers.Kind(), "Fleet"))
	oneSlot = agent.Resources{"slots": 1}
)

func needsOf(s *server) agent.Needs {
	needs := s.Spec.Needs
	needs.Busy, needs.DeletionCost, needs.Policy.ReportsReady = s.Status.Busy, s.Status.Cost, true
	return needs
}

func config() controlplane.Config {
	return controlplane.Config{
		Kinds: []*kind.Kind{hosts.Kind(), servers.Kind(), sets.Kind()},
		Agents: []controlplane.Agents{{
			Kind:  hosts.Kind(),
			Offer: agent.Offers(func(h *host) agent.Offer { return h.Spec.Offer }),
			Runs:  []agent.AnyUnits{agent.Units[*server]{Kind: servers, Needs: needsOf, Sets: sets.Kind()}},
		}},
	}
}

// runServer takes two seconds to become ready, and one to stop.
func runServer(ctx context.Context, t *agent.Task[*server]) error {
	if t.Unit.Spec.Version == "fails" {
		return errors.New("broken")
	}
	select {
	case <-ctx.Done():
		return nil
	case <-time.After(2 * time.Second):
	}
	if t.Unit.Spec.Version != "hangs" {
		_ = t.UpdateStatus(ctx, func(s *server) { s.Status.Ready = true }) // fails only if the unit is stopped
	}
	<-ctx.Done()
	time.Sleep(time.Second)
	return nil
}

// farm is a control plane with agents and the set default/web.
type farm struct {
	*agenttest.Fleet
	t *testing.T
}

func inFarm(t *testing.T, test func(*testing.T, *farm), adjust ...func(*controlplane.Config)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cfg := config()
		for _, change := range adjust {
			change(&cfg)
		}
		test(t, &farm{agenttest.New(t, cfg), t})
	})
}

func (f *farm) addHost(name string, slots int64) *agenttest.Agent {
	return f.addHostThatRuns(name, slots, runServer)
}

func (f *farm) addHostThatRuns(name string, slots int64, run func(context.Context, *agent.Task[*server]) error) *agenttest.Agent {
	h := hosts.New()
	h.Name, h.Spec.Offer.Resources = name, agent.Resources{"slots": slots}
	runner := agent.Runner[*server]{Kind: servers, Run: run}
	return f.AddAgent(agent.Config{Kind: hosts.Kind(), Object: h, Runners: []agent.AnyRunner{runner}})
}

func (f *farm) changeOffer(name string, change func(*agent.Offer)) {
	_, err := client.For(f.Client(), hosts).Mutate(f.t.Context(), "", name, func(h *host) error {
		change(&h.Spec.Offer)
		return nil
	})
	require.NoError(f.t, err)
}

// amount returns nil for "".
func amount(text string) *intstr.IntOrString {
	if text == "" {
		return nil
	}
	return new(intstr.Parse(text))
}

func newSet(spec setSpec) *set {
	s := &set{Spec: spec}
	s.Namespace, s.Name = "default", "web"
	s.Spec.Template.Spec.Version, s.Spec.Template.Spec.Needs.Resources = "1", oneSlot
	if onlyReplicas := !spec.Ordered && !spec.PerAgent && spec.Completions == nil; onlyReplicas && spec.Template.Spec.Needs.Data.Keep {
		s.Annotations = map[string]string{disposableData: "true"}
	}
	return s
}

// create creates the set with the version 1, and waits for its units.
func (f *farm) create(spec setSpec) *set {
	f.t.Helper()
	f.submit(spec)
	return f.await("RolloutComplete")
}

func (f *farm) change(change func(*setSpec)) {
	f.t.Helper()
	_, err := client.For(f.Client(), sets).Mutate(f.t.Context(), "default", "web", func(s *set) error {
		change(&s.Spec)
		return nil
	})
	require.NoError(f.t, err)
}

func (f *farm) roll(version string) { f.change(func(s *setSpec) { s.Template.Spec.Version = version }) }

// await waits until the condition Progressing has a reason, for the current spec.
func (f *farm) await(reason string) *set {
	f.t.Helper()
	has := func(s *set) bool {
		c := meta.FindStatusCondition(s.Status.Conditions, "Progressing")
		return c != nil && c.Reason == reason && c.ObservedGeneration == s.Generation && s.Status.ObservedGeneration == s.Generation
	}
	s := agenttest.WaitFor(f.Fleet, sets, "default", "web", has)
	if reason != "WaitingForBusyUnits" {
		return s
	}
	// A set cannot tell a unit that is about to be bound from one that waits for capacity, so it may have this reason in passing.
	synctest.Wait()
	return agenttest.WaitFor(f.Fleet, sets, "default", "web", has)
}

func (f *farm) servers() []*server {
	page, err := client.For(f.Client(), servers).List(f.t.Context())
	require.NoError(f.t, err)
	return page.Items
}

func (f *farm) running() []*server {
	return slices.DeleteFunc(f.servers(), func(s *server) bool { return s.Status.Phase != agent.Running })
}

// tally counts the units by a key.
func (f *farm) tally(key func(*server) string) map[string]int {
	counts := map[string]int{}
	for _, s := range f.servers() {
		counts[key(s)]++
	}
	return counts
}

func version(s *server) string { return s.Spec.Version }

func hostOf(s *server) string { return s.Status.Agent }

func hostAndVersion(s *server) string { return fmt.Sprint(s.Status.Agent, "/", s.Spec.Version) }

func (f *farm) mark(s *server, change func(*serverStatus)) error {
	_, err := client.For(f.Client(), servers).MutateStatus(f.t.Context(), s.Namespace, s.Name, func(s *server) error {
		change(&s.Status)
		return nil
	})
	return err
}

func (f *farm) setBusy(busy bool, all ...*server) {
	for _, s := range all {
		require.NoError(f.t, f.mark(s, func(s *serverStatus) { s.Busy = busy }))
	}
}

// undisturbed checks that units still run as they did.
func (f *farm) undisturbed(all ...*server) {
	f.t.Helper()
	for _, before := range all {
		now, err := client.For(f.Client(), servers).Get(f.t.Context(), before.Namespace, before.Name)
		require.NoError(f.t, err)
		require.True(f.t, now.Status.Available(), now.Name)
		require.Equal(f.t, before.Status.Fence, now.Status.Fence, now.Name)
	}
}

// extremes are the bounds that the set's units have kept to, at every revision.
type extremes struct{ mostUnits, fewestAvailable int }

// observe watches the set's units until the returned function is called.
func (f *farm) observe() func() extremes {
	page, err := client.For(f.Client(), servers).List(f.t.Context())
	require.NoError(f.t, err)
	ctx, cancel := context.WithCancel(f.t.Context())
	watcher, err := client.For(f.Client(), servers).Watch(ctx, client.FromRevision(page.Revision))
	require.NoError(f.t, err)
	units := map[types.UID]*server{}
	for _, s := range page.Items {
		units[s.UID] = s
	}
	seen := extremes{fewestAvailable: len(units)}
	var watching sync.WaitGroup
	watching.Go(func() {
		defer watcher.Close()
		for event, err := watcher.Next(ctx); err == nil; event, err = watcher.Next(ctx) {
			if s, ok := event.Object.(*server); ok && event.Type == client.Deleted {
				delete(units, s.UID)
			} else if ok && s.Labels[agent.SetLabel] == "web" {
				units[s.UID] = s
			}
			var existing, available int
			for _, s := range units {
				if !s.Status.Ended() {
					existing++
				}
				if s.Status.Available() && s.DeletionTimestamp == nil {
					available++
				}
			}
			seen = extremes{max(seen.mostUnits, existing), min(seen.fewestAvailable, available)}
		}
	})
	return func() extremes {
		synctest.Wait()
		cancel()
		watching.Wait()
		return seen
	}
}
