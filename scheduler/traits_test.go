package scheduler_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

// These tests show that an application's workload can do what the built-in one for units does. So they import no internal package.

type sessionSpec struct {
	Slots    int64     `json:"slots"`
	Priority int32     `json:"priority,omitempty"`
	Urgent   bool      `json:"urgent,omitempty"`
	Players  int32     `json:"players,omitempty"`
	Cost     int32     `json:"cost,omitempty"`
	Team     string    `json:"team,omitempty"`
	Gang     string    `json:"gang,omitempty"`
	GangSize int       `json:"gangSize,omitempty"`
	Replaces types.UID `json:"replaces,omitempty"`
	Needs    string    `json:"needs,omitempty"` // the only runner that it may use
	Runner   string    `json:"runner,omitempty"`
	Fence    int64     `json:"fence,omitempty"`
	Stopping bool      `json:"stopping,omitempty"`
}

type session = kind.Object[sessionSpec, none]

// arcade places sessions on runners, and evicts a session by deleting it.
type arcade struct {
	t        *testing.T
	cp       *controllertest.ControlPlane
	runners  kind.Type[*runner]
	sessions kind.Type[*session]
	work     scheduler.Workload
	fence    atomic.Int64
}

func inArcade(t *testing.T, test func(*testing.T, *arcade)) {
	synctest.Test(t, func(t *testing.T) {
		a := &arcade{
			t:        t,
			runners:  kind.Must(kind.Define[runnerSpec, none]("example.com/v1", "Runner")),
			sessions: kind.Must(kind.Define[sessionSpec, none]("example.com/v1", "Session")),
		}
		a.work = scheduler.Place(a.sessions, a.runners, nil, nil, a.bind)
		a.work.ReadUnit, a.work.ReadTarget, a.work.Evict = readSession, readRunner, a.evict
		a.cp = newControlPlane(t, controllertest.Kinds(a.runners.Kind(), a.sessions.Kind()))
		test(t, a)
	})
}

func readSession(unit kind.Instance) (*corev1.Pod, scheduler.Traits, error) {
	s := unit.(*session)
	if s.Spec.Slots == 0 {
		return nil, scheduler.Traits{}, errors.New("it needs no slots")
	}

	pod := &corev1.Pod{ObjectMeta: s.ObjectMeta, Spec: corev1.PodSpec{NodeName: s.Spec.Runner, Priority: &s.Spec.Priority}}
	pod.Spec.Containers = []corev1.Container{{Resources: corev1.ResourceRequirements{Requests: plainSlots(s.Spec.Slots)}}}
	if s.Spec.Stopping {
		pod.DeletionTimestamp = &s.CreationTimestamp
	}
	if s.Spec.Needs != "" {
		name := corev1.NodeSelectorRequirement{Key: "metadata.name", Operator: corev1.NodeSelectorOpIn, Values: []string{s.Spec.Needs}}
		required := &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{{MatchFields: []corev1.NodeSelectorRequirement{name}}}}
		pod.Spec.Affinity = &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{RequiredDuringSchedulingIgnoredDuringExecution: required}}
	}
	return pod, scheduler.Traits{
		Urgent: s.Spec.Urgent, Busy: s.Spec.Players > 0, DeletionCost: s.Spec.Cost, Budget: s.Spec.Team,
		Gang: s.Spec.Gang, GangSize: s.Spec.GangSize, Predecessor: s.Spec.Replaces, Fence: s.Spec.Fence,
	}, nil
}

func readRunner(target kind.Instance) (*corev1.Node, error) {
	r := target.(*runner)
	if r.Spec.Zone == "invalid" {
		return nil, errors.New("its zone is invalid")
	}
	return &corev1.Node{ObjectMeta: r.ObjectMeta, Status: corev1.NodeStatus{Allocatable: plainSlots(r.Spec.Slots)}}, nil
}

func (a *arcade) bind(ctx context.Context, c client.Client, s *session, target string) error {
	_, err := client.For(c, a.sessions).Mutate(ctx, s.Namespace, s.Name, func(now *session) error {
		now.Spec.Runner, now.Spec.Fence = target, a.fence.Add(1)
		return nil
	})
	return err
}

func (a *arcade) evict(ctx context.Context, c client.Client, unit kind.Instance, _ string) error {
	return client.IgnoreNotFound(client.For(c, a.sessions).Delete(ctx, unit.GetNamespace(), unit.GetName()))
}

// start runs a scheduler with the plugins for resources and node affinity, and more.
func (a *arcade) start(more ...scheduler.Plugin) *scheduler.Scheduler {
	all := append([]scheduler.Plugin{plugins.NodeAffinity{}, plugins.Resources{}}, more...)
	s, err := scheduler.New(a.cp.Client, all, scheduler.Config{Workload: a.work})
	require.NoError(a.t, err)
	a.cp.Run(s)
	synctest.Wait()
	return s
}

func (a *arcade) addRunner(name string, spec runnerSpec) {
	defer synctest.Wait()
	controllertest.Create(a.cp, a.runners, &runner{Namespace: "default", Name: name, Spec: spec})
}

// add creates a session. Each is a second younger than the one before.
func (a *arcade) add(name string, spec sessionSpec) *session {
	defer time.Sleep(time.Second)
	return controllertest.Create(a.cp, a.sessions, &session{Namespace: "default", Name: name, Spec: spec})
}

func (a *arcade) edit(name string, change func(*session)) {
	defer synctest.Wait()
	controllertest.Mutate(a.cp, a.sessions, "default", name, change)
}

// bound lists the sessions that have a runner, after any back-off and before the periodic retry.
func (a *arcade) bound() string {
	time.Sleep(20 * time.Second)
	var all []string
	for _, s := range controllertest.List(a.cp, a.sessions, "default") {
		if s.Spec.Runner != "" {
			all = append(all, s.Name+"@"+s.Spec.Runner)
		}
	}
	return strings.Join(all, " ")
}

func TestAnUrgentUnitGoesFirstWithinItsPriority(t *testing.T) {
	inArcade(t, func(t *testing.T, a *arcade) {
		a.start()
		a.add("old", sessionSpec{Slots: 1})
		a.add("urgent", sessionSpec{Slots: 1, Urgent: true})
		a.add("important", sessionSpec{Slots: 1, Priority: 1})

		a.addRunner("a", runnerSpec{Slots: 1})
		require.Equal(t, "important@a", a.bound())
		a.addRunner("b", runnerSpec{Slots: 1})
		require.Equal(t, "important@a urgent@b", a.bound())
	})
}

func TestABusyUnitIsPreemptedOnceItIsIdle(t *testing.T) {
	inArcade(t, func(t *testing.T, a *arcade) {
		a.addRunner("r", runnerSpec{Slots: 1})
		a.start(&plugins.Preemption{})
		a.add("match", sessionSpec{Slots: 1, Players: 2})
		a.add("important", sessionSpec{Slots: 1, Priority: 1})
		require.Equal(t, "match@r", a.bound())

		a.edit("match", func(s *session) { s.Spec.Players = 0 })
		require.Equal(t, "important@r", a.bound())
	})
}

func TestTheUnitWithTheLowestDeletionCostIsPreempted(t *testing.T) {
	for _, cheap := range []string{"a", "b", "c"} {
		inArcade(t, func(t *testing.T, a *arcade) {
			a.addRunner("r", runnerSpec{Slots: 3})
			a.start(&plugins.Preemption{})
			for _, name := range []string{"a", "b", "c"} {
				a.add(name, sessionSpec{Slots: 1, Cost: map[string]int32{cheap: -1}[name]})
			}

			a.add("important", sessionSpec{Slots: 1, Priority: 1})
			require.Equal(t, strings.Replace("a@r b@r c@r important@r", cheap+"@r ", "", 1), a.bound())
		})
	}
}

// strictBudgets is a Preemption that never exceeds a budget.
type strictBudgets struct{ *plugins.Preemption }

func (p strictBudgets) Preempt(c *scheduler.Cycle, rejected map[string]*scheduler.Verdict) *scheduler.Nomination {
	n := p.Preemption.Preempt(c, rejected)
	if n.Options[n.Target].Violations > 0 {
		return &scheduler.Nomination{Refused: "it would exceed a budget"}
	}
	return n
}

func TestPreemptionRespectsUnitBudgets(t *testing.T) {
	preemption := &plugins.Preemption{UnitBudgets: func() map[string]int32 { return map[string]int32{"red": 0, "blue": 1} }}
	for last, plugin := range map[string]scheduler.Plugin{
		"first@r red@r":    strictBudgets{preemption},
		"first@r second@r": preemption, // no other victim is left
	} {
		inArcade(t, func(t *testing.T, a *arcade) {
			a.addRunner("r", runnerSpec{Slots: 2})
			a.start(plugin)
			a.add("red", sessionSpec{Slots: 1, Team: "red"})
			a.add("blue", sessionSpec{Slots: 1, Team: "blue", Priority: 1})

			a.add("first", sessionSpec{Slots: 1, Priority: 2})
			require.Equal(t, "first@r red@r", a.bound(), "the less important unit is protected")
			a.add("second", sessionSpec{Slots: 1, Priority: 2})
			require.Equal(t, last, a.bound())
		})
	}
}

// traitGangs forms the gangs that the units' traits name.
type traitGangs struct{}

func (traitGangs) Name() string                                            { return "TraitGangs" }
func (traitGangs) GangOf(u *scheduler.Unit) string                         { return u.Gang }
func (traitGangs) GangDecided(context.Context, string, *scheduler.Verdict) {}
func (traitGangs) Gang(string) (scheduler.Gang, *scheduler.Verdict) {
	return scheduler.Gang{EvictedWhole: true}, nil
}

func TestAGangHasTheSizeOfItsTraits(t *testing.T) {
	inArcade(t, func(t *testing.T, a *arcade) {
		a.addRunner("r", runnerSpec{Slots: 9})
		a.start(traitGangs{})
		member := sessionSpec{Slots: 1, Gang: "g", GangSize: 2}
		a.add("a", member)
		require.Empty(t, a.bound())
		a.add("b", member)
		require.Equal(t, "a@r b@r", a.bound())

		a.edit("a", func(s *session) { s.Spec.Stopping = true })
		a.edit("b", func(s *session) { s.Spec.Stopping = true })
		a.add("c", member)
		require.Equal(t, "a@r b@r", a.bound(), "members that are stopping do not count")
	})
}

func TestABusyMemberProtectsItsGang(t *testing.T) {
	inArcade(t, func(t *testing.T, a *arcade) {
		a.addRunner("r", runnerSpec{Slots: 2})
		a.start(traitGangs{}, &plugins.Preemption{})
		a.add("a", sessionSpec{Slots: 1, Gang: "g", GangSize: 2, Players: 1})
		a.add("b", sessionSpec{Slots: 1, Gang: "g", GangSize: 2})
		a.add("important", sessionSpec{Slots: 1, Priority: 1})
		require.Equal(t, "a@r b@r", a.bound())

		a.edit("a", func(s *session) { s.Spec.Players = 0 })
		require.Equal(t, "important@r", a.bound())
	})
}

func TestASuccessorSharesTheResourcesOfItsPredecessor(t *testing.T) {
	inArcade(t, func(t *testing.T, a *arcade) {
		a.addRunner("r", runnerSpec{Slots: 3})
		a.start()
		old := a.add("old", sessionSpec{Slots: 3})
		a.add("other", sessionSpec{Slots: 2})
		a.add("small", sessionSpec{Slots: 1})
		a.add("new", sessionSpec{Slots: 2, Replaces: old.UID, Needs: "r"})
		require.Equal(t, "new@r old@r", a.bound())

		controllertest.Delete(a.cp, a.sessions, "default", "old")
		require.Equal(t, "new@r small@r", a.bound())
	})
}

func TestAnUnreadableObjectAffectsNoOther(t *testing.T) {
	inArcade(t, func(t *testing.T, a *arcade) {
		a.start()
		a.addRunner("bad", runnerSpec{Slots: 9, Zone: "invalid"})
		a.addRunner("good", runnerSpec{Slots: 3})
		a.add("empty", sessionSpec{})
		a.add("lonely", sessionSpec{Slots: 1, Gang: "g"})
		a.add("negative", sessionSpec{Slots: 1, GangSize: -1})
		a.add("placed", sessionSpec{Slots: 2, Gang: "g", Runner: "good"})
		a.add("large", sessionSpec{Slots: 2})
		a.add("valid", sessionSpec{Slots: 1})
		require.Equal(t, "placed@good valid@good", a.bound())

		events := eventMessages(a.cp)
		require.Regexp(t, "bad: .*its zone is invalid", events)
		require.Regexp(t, "empty: .*it needs no slots", events)
		require.Regexp(t, "lonely: .*add a scheduler.Ganger", events)
		require.Regexp(t, "negative: .*GangSize is -1", events)
	})
}

func TestAWorkloadChoosesItsEvents(t *testing.T) {
	for _, quiet := range []bool{false, true} {
		inArcade(t, func(t *testing.T, a *arcade) {
			var conflicted atomic.Bool
			bind := a.work.Bind
			a.work.Bind = func(ctx context.Context, c client.Client, unit kind.Instance, target string) error {
				if !conflicted.Swap(true) {
					return apierrors.NewConflict(schema.GroupResource{}, unit.GetName(), errors.New("it was edited"))
				}
				return bind(ctx, c, unit, target)
			}
			a.work.StrictBind, a.work.OmitScheduledEvents = quiet, quiet
			a.addRunner("r", runnerSpec{Slots: 1})
			a.start()
			a.add("s", sessionSpec{Slots: 1})
			require.Equal(t, "s@r", a.bound())

			events := eventMessages(a.cp)
			require.Equal(t, !quiet, strings.Contains(events, "it was edited"), events)
			require.Equal(t, !quiet, strings.Contains(events, "Successfully assigned"), events)
		})
	}
}

// undecided makes each unit wait at Permit, and counts how often it is asked.
type undecided struct{ asked *atomic.Int32 }

func (undecided) Name() string { return "Undecided" }
func (p undecided) Permit(context.Context, *scheduler.Cycle, *scheduler.Target) (*scheduler.Verdict, time.Duration) {
	p.asked.Add(1)
	return &scheduler.Verdict{Code: scheduler.Wait}, 10 * time.Minute
}

func TestWithAStrictBindANewLabelEndsTheWaitForAPermit(t *testing.T) {
	for strict, asked := range map[bool]int32{false: 1, true: 2} {
		inArcade(t, func(t *testing.T, a *arcade) {
			permit := undecided{new(atomic.Int32)}
			a.work.StrictBind = strict
			a.addRunner("r", runnerSpec{Slots: 1})
			a.start(permit)
			a.add("s", sessionSpec{Slots: 1})

			a.edit("s", func(s *session) { s.Labels = map[string]string{"a": "b"} })
			require.Empty(t, a.bound())
			require.Equal(t, asked, permit.asked.Load())
		})
	}
}

// lastName breaks ties by the last letter of a runner's name.
type lastName struct{}

func (lastName) Name() string                                    { return "LastName" }
func (lastName) Score(*scheduler.Cycle, *scheduler.Target) int64 { return 0 }
func (lastName) AppendTieScores(scores []int64, c *scheduler.Cycle, t *scheduler.Target) []int64 {
	if c.Unit.Key().Name == "cursed" {
		panic("cannot compare")
	}
	return append(scores, int64(t.Name[len(t.Name)-1]))
}

var _ scheduler.TieBreaker = lastName{}

func TestATieBreakerChoosesAmongTheBest(t *testing.T) {
	inArcade(t, func(t *testing.T, a *arcade) {
		for i := range 9 {
			a.addRunner(fmt.Sprint(i), runnerSpec{Slots: 2})
		}
		a.start(lastName{})
		for _, name := range []string{"a", "cursed", "b", "c"} {
			a.add(name, sessionSpec{Slots: 1})
		}
		require.Equal(t, "a@8 b@7 c@6", a.bound(), "free capacity comes first")
		require.Regexp(t, "cursed: .*cannot compare", eventMessages(a.cp))
	})
}

// oneOfATeam allows a runner one session of each team. Like the built-in spreading, it counts what is on a target.
type oneOfATeam struct{}

func (oneOfATeam) Name() string { return "OneOfATeam" }
func (oneOfATeam) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	own := c.Unit.Object.(*session)
	teammate := func(u *scheduler.Unit) bool {
		itself := c.Unit.Tried && u.Object.GetUID() == own.UID
		return !itself && u.Object.(*session).Spec.Team == own.Spec.Team
	}
	if slices.ContainsFunc(t.Units, teammate) {
		return scheduler.Reject("node(s) had a teammate")
	}
	return nil
}

func TestAPluginCountsTheUnitsOfATargetWithoutATriedOne(t *testing.T) {
	inArcade(t, func(t *testing.T, a *arcade) {
		a.addRunner("r", runnerSpec{Slots: 9})
		s := a.start(oneOfATeam{})
		first := a.add("first", sessionSpec{Slots: 1, Team: "red"})
		second := a.add("second", sessionSpec{Slots: 1, Team: "red"})
		require.Equal(t, "first@r", a.bound())

		for unit, fits := range map[*session]bool{first: true, second: false} {
			why, err := s.Explain(unit)
			require.NoError(t, err)
			require.Equal(t, fits, why.Targets[0].Fits, unit.Name)
		}
	})
}

func TestObstacleIgnoresWhatOtherUnitsHold(t *testing.T) {
	inArcade(t, func(t *testing.T, a *arcade) {
		a.addRunner("r", runnerSpec{Slots: 2})
		s := a.start()
		a.add("running", sessionSpec{Slots: 2})

		require.Nil(t, s.Obstacle(a.add("next", sessionSpec{Slots: 2})))
		require.Nil(t, s.Obstacle(&session{Name: "unknown", Spec: sessionSpec{Slots: 3}}))
		obstacle := s.Obstacle(a.add("large", sessionSpec{Slots: 3}))
		require.NotNil(t, obstacle)
		require.Equal(t, "no runners are available, even when idle: Insufficient slots", obstacle.Why())
	})
}

func TestAWorkloadReadsEachKindInOneWay(t *testing.T) {
	asPod := func(p *corev1.Pod) *corev1.Pod { return p }
	asNode := func(n *corev1.Node) *corev1.Node { return n }
	for want, change := range map[string]func(*scheduler.Workload){
		"Workload.Pod: must be nil":  func(w *scheduler.Workload) { w.ReadUnit = readSession },
		"Workload.Node: must be nil": func(w *scheduler.Workload) { w.ReadTarget = readRunner },
		"Workload.Units: required":   func(w *scheduler.Workload) { *w = scheduler.Workload{ReadUnit: readSession} },
	} {
		cfg := scheduler.Config{Workload: scheduler.Place(kind.Pod, kind.Node, asPod, asNode, nil)}
		change(&cfg.Workload)
		require.ErrorContains(t, cfg.Validate(nil), want)
	}
}
