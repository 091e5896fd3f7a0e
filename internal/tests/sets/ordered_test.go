package sets_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller/controllertest/agenttest"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

func orderedSpec(replicas int32) setSpec { return setSpec{Ordered: true, Replicas: &replicas} }

// ensemble is a farm that records the starts (+) and stops (-) of its members, such as "+0@1" for web-0 with the version 1.
type ensemble struct {
	*farm
	agents map[string]*agenttest.Agent
	quorum atomic.Int32 // of running members, without which none becomes ready
	voters atomic.Int32

	mu     sync.Mutex
	events []string
}

// newEnsemble adds hosts with one slot each.
func newEnsemble(f *farm, names ...string) *ensemble {
	e := &ensemble{farm: f, agents: map[string]*agenttest.Agent{}}
	for _, name := range names {
		e.agents[name] = f.addHostThatRuns(name, 1, e.run)
	}
	return e
}

func (e *ensemble) run(ctx context.Context, t *agent.Task[*server]) error {
	record := func(sign string) {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.events = append(e.events, fmt.Sprint(sign, agent.Index(t.Unit), "@", t.Unit.Spec.Version))
	}
	record("+")
	defer record("-")
	if v := t.Unit.Spec.Version; v != "hangs" && v != "fails" {
		e.voters.Add(1)
		defer e.voters.Add(-1)
	}
	for e.voters.Load() < e.quorum.Load() {
		if !rungroup.Sleep(ctx, time.Second) {
			return nil
		}
	}
	return runServer(ctx, t)
}

// history returns the events since its last call.
func (e *ensemble) history() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	text := strings.Join(e.events, " ")
	e.events = nil
	return text
}

func (e *ensemble) member(index int) *server {
	e.t.Helper()
	s, err := client.For(e.Client(), servers).Get(e.t.Context(), "default", "web-"+strconv.Itoa(index))
	require.NoError(e.t, err)
	return servers.Copy(s)
}

func (e *ensemble) remove(indexes ...int) {
	for _, index := range indexes {
		require.NoError(e.t, client.For(e.Client(), servers).Delete(e.t.Context(), "default", "web-"+strconv.Itoa(index)))
	}
}

func (e *ensemble) setCost(index int, cost int32) {
	require.NoError(e.t, e.mark(e.member(index), func(s *serverStatus) { s.Cost = cost }))
}

// awaitMessage waits until a condition of the set has a text in its message.
func (e *ensemble) awaitMessage(condition, text string) *set {
	e.t.Helper()
	return agenttest.WaitFor(e.Fleet, sets, "default", "web", func(s *set) bool {
		c := meta.FindStatusCondition(s.Status.Conditions, condition)
		return c != nil && strings.Contains(c.Message, text)
	})
}

func TestOrderedLifecycle(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		e := newEnsemble(f, "a", "b", "c")
		f.submit(orderedSpec(3))
		e.awaitMessage("Progressing", "web-1 is created when web-0 is available")
		require.Len(t, f.servers(), 1)
		s := f.await("RolloutComplete")
		require.Equal(t, "+0@1 +1@1 +2@1", e.history())
		require.Equal(t, string(s.UID), e.member(2).Annotations[agentapi.MemberAnnotation])

		seen := f.observe()
		f.roll("2")
		f.await("RolloutComplete")
		require.Equal(t, "-2@1 +2@2 -1@1 +1@2 -0@1 +0@2", e.history())
		require.Equal(t, extremes{mostUnits: 3, fewestAvailable: 2}, seen())

		require.NoError(t, client.For(f.Client(), sets).Scale(t.Context(), "default", "web", 1))
		f.await("RolloutComplete")
		require.Equal(t, "-2@2 -1@2", e.history())
		require.NoError(t, client.For(f.Client(), sets).Scale(t.Context(), "default", "web", 3))
		e.awaitMessage("Progressing", "web-2 is created when web-1 is available")
		f.await("RolloutComplete")
		require.Equal(t, "+1@2 +2@2", e.history())
	})
}

func TestOrderedCostIsReadBeforeEachStep(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		e := newEnsemble(f, "a", "b", "c")
		f.create(orderedSpec(3))
		e.history()
		e.setCost(2, 1)
		f.roll("2")
		e.awaitMessage("Progressing", "web-1 is stopping")
		e.setCost(2, 0)
		e.setCost(0, 1)
		f.RestartControlPlane()
		f.await("RolloutComplete")
		require.Equal(t, "-1@1 +1@2 -2@1 +2@2 -0@1 +0@2", e.history())
	})
}

func TestOrderedBusyMembers(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		e := newEnsemble(f, "a", "b", "c")
		spec := orderedSpec(3)
		spec.ProgressDeadlineSeconds = 20
		f.create(spec)
		e.history()
		e.setCost(0, 1)
		f.setBusy(true, e.member(2))
		f.roll("2")
		f.Advance(time.Minute)
		f.await("WaitingForBusyUnits")
		e.awaitMessage("Progressing", "web-0 stays until web-2, which is busy, has been replaced")
		require.Equal(t, "-1@1 +1@2", e.history())
		f.setBusy(false, e.member(2))
		f.await("RolloutComplete")
		require.Equal(t, "-2@1 +2@2 -0@1 +0@2", e.history())

		f.setBusy(true, e.member(2))
		f.change(func(s *setSpec) { s.Replicas = new(int32(1)) })
		e.awaitMessage("Progressing", "web-2 stays while it is busy")
		f.Advance(10 * time.Second)
		f.await("Scaling")
		require.Empty(t, e.history())
	})
}

func TestOrderedBrokenTemplate(t *testing.T) {
	testenv.Long(t)
	for _, broken := range []string{"hangs", "fails"} {
		for _, remedy := range []string{"1", "2"} {
			t.Run(broken+" then "+remedy, func(t *testing.T) {
				inFarm(t, func(t *testing.T, f *farm) {
					e := newEnsemble(f, "a", "b", "c")
					spec := orderedSpec(3)
					spec.ProgressDeadlineSeconds = 30
					f.create(spec)
					first := e.member(0)
					f.roll(broken)
					f.Advance(15 * time.Second)

					e.remove(1) // it comes back with the template that works
					f.await("ProgressDeadlineExceeded")
					require.Equal(t, "1", e.member(1).Spec.Version)
					f.undisturbed(first)

					f.roll(remedy)
					f.await("RolloutComplete")
					require.Equal(t, map[string]int{remedy: 3}, f.tally(version))
				})
			})
		}
	}
}

func TestOrderedQuorum(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		e := newEnsemble(f, "a", "b", "c")
		e.quorum.Store(2)
		s := newSet(orderedSpec(3))
		s.Spec.Template.Spec.Version = "hangs"
		_, err := client.For(f.Client(), sets).Create(t.Context(), s)
		require.NoError(t, err)
		f.Advance(15 * time.Second)
		require.Equal(t, "+0@hangs +1@hangs", e.history())
		f.Advance(20 * time.Second)
		f.roll("1")
		f.await("RolloutComplete")
		require.Equal(t, "+2@hangs -2@hangs +2@1 -1@hangs +1@1 -0@hangs +0@1", e.history())

		// After a total outage, a member that cannot run holds back no other.
		first := e.member(0)
		first.OwnerReferences, first.Spec.Needs.Suspended = nil, true
		_, err = client.For(f.Client(), servers).Update(t.Context(), first)
		require.NoError(t, err)
		e.remove(1, 2)
		s = e.awaitMessage("ReplicaFailure", "the name web-0 is taken by another Server that is not the set's")
		require.True(t, meta.IsStatusConditionFalse(s.Status.Conditions, "Ready"))
		f.RestartControlPlane()
		f.Advance(8 * time.Second)
		require.True(t, e.member(1).Status.Available())
		require.True(t, e.member(2).Status.Available())
		e.remove(0)
		f.Advance(4 * time.Second)
		require.True(t, meta.IsStatusConditionTrue(f.await("RolloutComplete").Status.Conditions, "Ready"))
	})
}

func TestOrderedOfflineMember(t *testing.T) {
	testenv.Long(t)
	inFarm(t, func(t *testing.T, f *farm) {
		e := newEnsemble(f, "a", "b", "c", "d")
		s := newSet(orderedSpec(3))
		s.Spec.ProgressDeadlineSeconds, s.Spec.Template.Spec.Needs.Policy.OnLost = 20, agent.Stay
		_, err := client.For(f.Client(), sets).Create(t.Context(), s)
		require.NoError(t, err)
		f.await("RolloutComplete")
		lost := e.agents[e.member(0).Status.Agent]
		lost.Cut()
		agenttest.WaitFor(f.Fleet, servers, "default", "web-0", func(s *server) bool { return s.Status.AgentLost })
		e.history()
		e.remove(1)
		f.Advance(10 * time.Second)
		require.Equal(t, "-1@1 +1@1", e.history())

		f.roll("2")
		f.Advance(time.Minute)
		f.await("WaitingForAgents")
		e.awaitMessage("Progressing", "web-2 stays while the agent of web-0 is offline")
		require.Empty(t, e.history())
		lost.Heal()
		f.await("RolloutComplete")
		require.Equal(t, "-2@1 +2@2 -1@1 +1@2 -0@1 +0@2", e.history())
	})
}

func TestOrderedDrainPauseAndBudget(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		e := newEnsemble(f, "a", "b", "c", "d")
		spec := orderedSpec(2)
		spec.MinReadySeconds, spec.MinAvailable = 5, amount("2")
		f.create(spec)
		e.history()
		f.change(func(s *setSpec) { s.Paused, s.Template.Spec.Version = true, "2" })
		for _, s := range f.servers() {
			f.changeOffer(s.Status.Agent, func(o *agent.Offer) { o.Evacuate = true })
		}
		f.Advance(10 * time.Second)
		require.Empty(t, e.history())
		f.change(func(s *setSpec) { s.MinAvailable = nil })
		f.Advance(7 * time.Second)
		require.Equal(t, "-1@1 +1@1", e.history())
		f.Advance(20 * time.Second)
		require.Equal(t, "-0@1 +0@1", e.history())
		f.change(func(s *setSpec) { s.Paused = false })
		f.await("RolloutComplete")
		require.Equal(t, "-1@1 +1@2 -0@1 +0@2", e.history())
	})
}

func TestOrderedPreemptionTakesOneMember(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		newEnsemble(f, "a", "b", "c")
		f.create(orderedSpec(3))
		for _, name := range []string{"urgent", "pressing"} {
			s := servers.New()
			s.Namespace, s.Name, s.Spec.Needs = "default", name, agent.Needs{Resources: oneSlot, Priority: 1, Preempts: true}
			_, err := client.For(f.Client(), servers).Create(t.Context(), s)
			require.NoError(t, err)
		}
		f.Advance(time.Minute)
		require.EqualValues(t, 2, f.await("RolloutComplete").Status.AvailableReplicas)
	})
}

func TestOrderedFailuresBackOffAndAreArchived(t *testing.T) {
	var archived atomic.Int32
	var down atomic.Bool
	archive := func(context.Context, *server, io.Reader) error {
		if down.Load() {
			return errors.New("the archive is down")
		}
		archived.Add(1)
		return nil
	}
	inFarm(t, func(t *testing.T, f *farm) {
		e := newEnsemble(f, "a")
		s := newSet(orderedSpec(2))
		s.Spec.Template.Spec.Version = "fails"
		_, err := client.For(f.Client(), sets).Create(t.Context(), s)
		require.NoError(t, err)
		f.Advance(40 * time.Second) // the starts are at 0, 2, 6, 14 and 30 s
		require.Equal(t, strings.TrimSpace(strings.Repeat("+0@fails -0@fails ", 5)), e.history())
		require.EqualValues(t, 4, archived.Load())
		down.Store(true)
		e.awaitMessage("Progressing", "web-0 is created again when its ended unit has been archived")
	}, expiring(time.Hour, archive))
}

func TestOrderedSetIsCreatedAgain(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		e := newEnsemble(f, "a")
		f.create(orderedSpec(1))
		setFinalizers := func(finalizers ...string) {
			_, err := client.For(f.Client(), servers).Mutate(t.Context(), "default", "web-0", func(s *server) error {
				s.Finalizers = finalizers
				return nil
			})
			require.NoError(t, err)
		}
		setFinalizers("example.com/backup")
		e.remove(0)
		e.awaitMessage("Progressing", "which waits for the finalizers example.com/backup")
		require.NoError(t, client.For(f.Client(), sets).Delete(t.Context(), "default", "web"))
		second := f.submit(orderedSpec(1))
		e.awaitMessage("ReplicaFailure", "the name web-0 is taken by another Server that is still being deleted")
		setFinalizers()
		f.await("RolloutComplete")
		require.Equal(t, string(second.UID), e.member(0).Annotations[agentapi.MemberAnnotation])
	})
}

func TestInvalidOrderedSets(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		for want, change := range map[string]func(*setSpec){
			"spec.perAgent: Forbidden":       func(s *setSpec) { s.PerAgent, s.Replicas = true, nil },
			"spec.maxSurge: Forbidden":       func(s *setSpec) { s.MaxSurge = amount("1") },
			"spec.maxUnavailable: Forbidden": func(s *setSpec) { s.MaxUnavailable = amount("2") },
			"a gang starts all at once":      func(s *setSpec) { s.Template.Spec.Needs.Gang, s.Template.Spec.Needs.GangSize = "g", 3 },
			"sets " + agent.IndexLabel:       func(s *setSpec) { s.Template.Metadata.Labels = map[string]string{agent.IndexLabel: "1"} },
			"sets " + agentapi.MemberAnnotation: func(s *setSpec) {
				s.Template.Metadata.Annotations = map[string]string{agentapi.MemberAnnotation: "x"}
			},
		} {
			s := newSet(orderedSpec(3))
			change(&s.Spec)
			_, err := client.For(f.Client(), sets).Create(t.Context(), s)
			require.True(t, apierrors.IsInvalid(err), "%s: %v", want, err)
			require.ErrorContains(t, err, want)
		}
		f.submit(orderedSpec(0))
		_, err := client.For(f.Client(), sets).Mutate(t.Context(), "default", "web", func(s *set) error {
			s.Spec.Ordered = false
			return nil
		})
		require.ErrorContains(t, err, "spec.ordered: Invalid value: false: field is immutable")
	})
}
