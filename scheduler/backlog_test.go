package scheduler_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

type runnerSpec struct {
	Slots int64  `json:"slots"`
	Zone  string `json:"zone,omitempty"`
}

type buildSpec struct {
	Slots    int64  `json:"slots"`
	Priority int32  `json:"priority,omitempty"`
	Zone     string `json:"zone,omitempty"`
	Gang     string `json:"gang,omitempty"` // name/size
	Runner   string `json:"runner,omitempty"`
}

type (
	runner = kind.Object[runnerSpec, none]
	build  = kind.Object[buildSpec, none]
)

// pool is a control plane whose builds are placed on runners. The builds' names rise with their age.
type pool struct {
	t       *testing.T
	cp      *controllertest.ControlPlane
	runners kind.Type[*runner]
	builds  kind.Type[*build]
	work    scheduler.Workload
	added   int
	stop    func()

	scheduler    *scheduler.Scheduler
	reserveAfter time.Duration
}

func newPool(t *testing.T) *pool {
	p := &pool{
		t:       t,
		runners: kind.Must(kind.Define[runnerSpec, none]("example.com/v1", "Runner")),
		builds:  kind.Must(kind.Define[buildSpec, none]("example.com/v1", "Build")),
	}
	slots := func(n int64) corev1.ResourceList {
		return corev1.ResourceList{"example.com/slots": *resource.NewQuantity(n, resource.DecimalSI)}
	}
	asPod := func(b *build) *corev1.Pod {
		pod := &corev1.Pod{ObjectMeta: b.ObjectMeta, Spec: corev1.PodSpec{NodeName: b.Spec.Runner, Priority: &b.Spec.Priority}}
		pod.Spec.Containers = []corev1.Container{{Resources: corev1.ResourceRequirements{Requests: slots(b.Spec.Slots)}}}
		if b.Spec.Zone != "" {
			pod.Spec.NodeSelector = map[string]string{"zone": b.Spec.Zone}
		}
		return pod
	}
	asNode := func(r *runner) *corev1.Node {
		node := &corev1.Node{ObjectMeta: r.ObjectMeta, Status: corev1.NodeStatus{Allocatable: slots(r.Spec.Slots)}}
		node.Labels = map[string]string{"zone": r.Spec.Zone}
		return node
	}
	p.work = scheduler.Place(p.builds, p.runners, asPod, asNode, p.bind)
	p.cp = newControlPlane(t, controllertest.Kinds(p.runners.Kind(), p.builds.Kind()))
	return p
}

func (p *pool) bind(ctx context.Context, c client.Client, b *build, target string) error {
	_, err := client.For(c, p.builds).Mutate(ctx, b.Namespace, b.Name, func(now *build) error { now.Spec.Runner = target; return nil })
	return err
}

// start runs a scheduler until stop is called or the test ends.
func (p *pool) start(more ...scheduler.Plugin) {
	all := append(append(more, plugins.Default()...), sizedGangs{})
	s, err := scheduler.New(p.cp.Faults.Wrap(p.cp.Client), all, scheduler.Config{Workload: p.work, ReserveAfter: p.reserveAfter})
	require.NoError(p.t, err)
	ctx, cancel := context.WithCancel(p.cp.Context())
	done := make(chan error)
	go func() { done <- s.Run(ctx) }()
	p.scheduler = s
	p.stop = sync.OnceFunc(func() {
		cancel()
		require.NoError(p.t, <-done)
	})
	p.t.Cleanup(p.stop)
	synctest.Wait()
}

func (p *pool) addRunner(name string, spec runnerSpec) {
	r := p.runners.New()
	r.Namespace, r.Name, r.Spec = "default", name, spec
	controllertest.Create(p.cp, p.runners, r)
}

func (p *pool) add(spec buildSpec) string { return p.addIn("default", spec) }

func (p *pool) addIn(namespace string, spec buildSpec) string {
	b := p.builds.New()
	b.Namespace, b.Name, b.Spec = namespace, fmt.Sprintf("b%05d", p.added), spec
	p.added++
	return controllertest.Create(p.cp, p.builds, b).Name
}

func (p *pool) addGang(size int, spec buildSpec) (names []string) {
	spec.Gang = fmt.Sprintf("g%d/%d", p.added, size)
	for range size {
		names = append(names, p.add(spec))
	}
	return names
}

func (p *pool) end(name string) { controllertest.Delete(p.cp, p.builds, "default", name) }

// running returns the bound builds, once the scheduler has done all that it can do without waiting.
func (p *pool) running() (names []string) {
	synctest.Wait()
	for _, b := range controllertest.List(p.cp, p.builds, "default") {
		if b.Spec.Runner != "" {
			names = append(names, b.Name)
		}
	}
	return names
}

// sizedGangs reads a gang's size from its name.
type sizedGangs struct{}

func (sizedGangs) Name() string { return "SizedGangs" }
func (sizedGangs) GangOf(u *scheduler.Unit) string {
	if t, ok := u.Object.(*task); ok {
		return t.Spec.Gang
	}
	return u.Object.(*build).Spec.Gang
}

func (sizedGangs) GangDecided(context.Context, string, *scheduler.Verdict) {}
func (sizedGangs) Gang(name string) (scheduler.Gang, *scheduler.Verdict) {
	return scheduler.Gang{Min: gangSize(name)}, nil
}

func gangSize(name string) int {
	_, size, _ := strings.Cut(name, "/")
	n, _ := strconv.Atoi(size)
	return max(n, 1)
}

// hook is a PreFilter without a Grouper, so it is called for every decision.
type hook func(u *scheduler.Unit)

func (hook) Name() string { return "Hook" }
func (h hook) PreFilter(c *scheduler.Cycle) *scheduler.Verdict {
	h(c.Unit)
	return nil
}

func TestNewUnitsDoNotOvertakeABacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t)
		p.addRunner("r", runnerSpec{Slots: 1})
		var important []string
		for range 10 {
			important = append(important, p.add(buildSpec{Slots: 1, Priority: 10}))
		}
		p.start()
		for _, name := range important {
			require.Equal(t, []string{name}, p.running())
			time.Sleep(300 * time.Millisecond)
			p.end(name)
			p.add(buildSpec{Slots: 1})
		}
	})
}

func TestNewPodsDoNotOvertakeABacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t)
		addNode(cp, "n", "1")
		for i := range 10 {
			p := withPriority(newPod(fmt.Sprint("important", i), "1"), 10)
			p.Spec.PreemptionPolicy = new(corev1.PreemptNever)
			create(cp, p)
		}
		run(t, cp, cp.Client, scheduler.Config{})
		for i := range 10 {
			synctest.Wait()
			name := fmt.Sprint("important", i)
			require.True(t, bound(get(cp, name)), name)
			require.NoError(t, client.For(cp.Client, kind.Pod).Delete(cp.Context(), "default", name, client.GracePeriod(0)))
			create(cp, newPod(fmt.Sprint("other", i), "1"))
		}
	})
}

// The slot is freed after the less important unit has left the queue, and before it looks at the targets.
func TestCapacityFreedDuringADecisionGoesToTheFirstUnit(t *testing.T) {
	for _, size := range []int{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			p := newPool(t)
			p.addRunner("r", runnerSpec{Slots: 2})
			first := p.add(buildSpec{Slots: 2, Runner: "r"})
			important := p.add(buildSpec{Slots: 2, Priority: 10})
			free := sync.OnceFunc(func() {
				p.end(first)
				time.Sleep(time.Second)
			})
			p.start(onGroup(func(u *scheduler.Unit) {
				if u.Priority() == 0 {
					free()
				}
			}))
			p.addGang(size, buildSpec{Slots: 1})
			time.Sleep(2 * time.Second)
			require.Equal(t, []string{important}, p.running())
		})
	}
}

// onGroup is called before a decision takes its snapshot.
type onGroup func(u *scheduler.Unit)

func (onGroup) Name() string                                  { return "OnGroup" }
func (onGroup) PreFilter(*scheduler.Cycle) *scheduler.Verdict { return nil }
func (f onGroup) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	f(u)
	return scheduler.Grouping{}, true
}

// Each attempt of a unit that never fits is followed by an event that could help it.
func TestRetriesDoNotStarveOtherUnits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t)
		p.addRunner("r", runnerSpec{Slots: 1})
		p.add(buildSpec{Slots: 1, Priority: 10, Zone: "nowhere"})
		churn := func(u *scheduler.Unit) {
			if u.Priority() == 10 {
				_, _ = client.For(p.cp.Client, p.runners).Mutate(p.cp.Context(), "default", "r", func(r *runner) error {
					r.Annotations = map[string]string{"at": time.Now().String()}
					return nil
				}) // fails only when the test ends
				time.Sleep(time.Second)
			}
		}
		p.start(hook(churn), fit(func(pod *corev1.Pod, _ *corev1.Node) bool { return *pod.Spec.Priority == 0 }))
		time.Sleep(time.Minute)
		small := p.add(buildSpec{Slots: 1})
		time.Sleep(time.Minute)
		require.Equal(t, []string{small}, p.running())
	})
}

func TestCapacityOfAMovedUnitIsUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t)
		p.addRunner("r", runnerSpec{Slots: 1})
		moved, waiting := p.add(buildSpec{Slots: 1, Runner: "r"}), p.add(buildSpec{Slots: 1})
		p.start()
		controllertest.Mutate(p.cp, p.builds, "default", moved, func(b *build) { b.Spec.Runner = "other" })
		require.Equal(t, []string{moved, waiting}, p.running())
	})
}

func TestCostOfAFreedSlotDoesNotGrowWithTheBacklog(t *testing.T) {
	for _, size := range []int{1, 2} {
		cost := func(backlog int) (decisions, events int) {
			synctest.Test(t, func(t *testing.T) {
				p := newPool(t)
				p.addRunner("r", runnerSpec{Slots: int64(size)})
				for i := range backlog { // three shapes, of which one fits
					spec := buildSpec{Slots: int64(1 + i%3)}
					if size == 1 {
						spec.Priority = int32(i)
					}
					p.addGang(size, spec)
				}
				var filtered atomic.Int64
				p.start(fit(func(*corev1.Pod, *corev1.Node) bool { filtered.Add(1); return true }))
				time.Sleep(time.Minute)
				filtered.Store(0)
				events = -p.events()
				for range 5 {
					running := p.running()
					require.Len(t, running, size)
					for _, name := range running {
						p.end(name)
						synctest.Wait()
					}
					time.Sleep(15 * time.Second)
				}
				decisions, events = int(filtered.Load()), events+p.events()
			})
			return decisions, events
		}
		smallDecisions, smallEvents := cost(30)
		decisions, events := cost(300)
		t.Logf("gangs of %d: %d and %d filter calls, %d and %d events", size, smallDecisions, decisions, smallEvents, events)
		require.Positive(t, smallDecisions)
		require.Less(t, decisions, 2*smallDecisions)
		require.Less(t, events, 2*smallEvents)
	}
}

func (p *pool) events() (n int) {
	synctest.Wait()
	for _, e := range controllertest.List(p.cp, kind.Event, "default") {
		n += int(max(e.Count, 1))
	}
	return n
}

// A plugin without a Grouper may treat each unit differently, so none of those that it rejects stands for another.
func TestUnitsThatAnUngroupedPluginRejectsAreTriedOneByOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t)
		p.addRunner("r", runnerSpec{Slots: 9})
		p.add(buildSpec{Slots: 1})
		second := p.add(buildSpec{Slots: 1})
		p.start(fit(func(pod *corev1.Pod, node *corev1.Node) bool { return node.Labels["zone"] == pod.Name }))
		controllertest.Mutate(p.cp, p.runners, "default", "r", func(r *runner) { r.Spec.Zone = second })
		require.Equal(t, []string{second}, p.running())
	})
}

// failPreBind fails for one unit, and counts how often.
type failPreBind struct {
	unit  string
	calls *atomic.Int64
}

func (failPreBind) Name() string { return "FailPreBind" }
func (f failPreBind) PreBind(_ context.Context, c *scheduler.Cycle, _ *scheduler.Target) *scheduler.Verdict {
	if c.Unit.Key().Name != f.unit || f.calls.Add(1) > 100 { // a loop without back-off must end too
		return nil
	}
	return scheduler.Fail(errors.New("no disk"))
}

// The gang has a spare member, which waits for capacity and so does not back off itself.
func TestErrorsBackOff(t *testing.T) {
	for _, gang := range []string{"", "g/2"} {
		synctest.Test(t, func(t *testing.T) {
			p := newPool(t)
			p.addRunner("r", runnerSpec{Slots: 2})
			f := failPreBind{p.add(buildSpec{Slots: 1, Gang: gang}), new(atomic.Int64)}
			if gang != "" {
				p.add(buildSpec{Slots: 1, Gang: gang})
				p.add(buildSpec{Slots: 1, Gang: gang})
			}
			p.start(f)
			time.Sleep(20 * time.Second)
			require.EqualValues(t, 5, f.calls.Load(), "after 0, 1, 3, 7 and 15 seconds")
		})
	}
}

// Evict only asks the victim to stop, and each request is a change that could help the preemptor.
func TestPreemptionBacksOffButPlacementDoesNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t)
		var evictions atomic.Int64
		p.work.Evict = func(ctx context.Context, c client.Client, _ kind.Instance, _ string) error {
			n := min(evictions.Add(1), 100)
			_, err := client.For(c, p.runners).Mutate(ctx, "default", "other", func(r *runner) error {
				r.Spec.Zone = fmt.Sprint(n)
				return nil
			})
			return err
		}
		p.addRunner("r", runnerSpec{Slots: 1, Zone: "a"})
		p.addRunner("other", runnerSpec{})
		victim, important := p.add(buildSpec{Slots: 1, Runner: "r"}), p.add(buildSpec{Slots: 1, Priority: 10})
		p.start(fit(func(_ *corev1.Pod, node *corev1.Node) bool { return node.Name != "other" }))
		time.Sleep(20 * time.Second)
		require.EqualValues(t, 5, evictions.Load(), "after 0, 1, 3, 7 and 15 seconds")
		p.addRunner("new", runnerSpec{Slots: 1})
		require.Equal(t, []string{victim, important}, p.running())
	})
}

func TestGangKeepsItsTurnAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t)
		addNode(cp, "n", "2")
		controllertest.Create(cp, kind.PodGroup, podGroup("train", 2))
		createAll(cp, gangOf("train", 2, "1"))
		time.Sleep(time.Second)
		create(cp, newPod("later", "2"))
		cp.Faults.Inject(controllertest.Fault{Verb: client.List, Kind: kind.PodGroup.Kind(), Delay: time.Second})
		run(t, cp, cp.Faults.Wrap(cp.Client), scheduler.Config{})
		time.Sleep(time.Minute)
		require.Equal(t, map[string]int{"train": 2}, placedOf(cp))
	})
}

// The pod that the others want to be near is assumed long before it is reported as bound.
func TestAffinityToAnAssumedPodKeepsTheOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t)
		addNode(cp, "n", "2")
		db := newPod("db", "1")
		db.Labels = map[string]string{"app": "db"}
		near := func(name string) *corev1.Pod {
			p := newPod(name, "1")
			terms := []corev1.PodAffinityTerm{{TopologyKey: corev1.LabelHostname, LabelSelector: &metav1.LabelSelector{MatchLabels: db.Labels}}}
			p.Spec.Affinity = &corev1.Affinity{PodAffinity: &corev1.PodAffinity{RequiredDuringSchedulingIgnoredDuringExecution: terms}}
			return p
		}
		cp.Faults.Inject(controllertest.Fault{Verb: client.Create, Subresource: "binding", Name: "db", Delay: 5 * time.Second})
		run(t, cp, cp.Faults.Wrap(cp.Client), scheduler.Config{})
		for _, p := range []*corev1.Pod{near("first"), db, near("second")} {
			create(cp, p)
			time.Sleep(time.Second)
		}
		time.Sleep(time.Minute)
		require.True(t, bound(get(cp, "first")))
	})
}
