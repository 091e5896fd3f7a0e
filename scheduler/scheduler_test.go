package scheduler_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// newControlPlane serves gangs, and lets pods have priorities without classes.
func newControlPlane(t *testing.T, opts ...controllertest.Option) *controllertest.ControlPlane {
	return controllertest.New(t, append(opts, controllertest.ExtraFeatureGates(), controllertest.DisableAdmission("Priority"))...)
}

// addNode returns once a running scheduler knows the node. Nodes and pods have separate watches, so the next pod could otherwise arrive
// first, and preempt another.
func addNode(cp *controllertest.ControlPlane, name, cpu string) *corev1.Node {
	defer synctest.Wait()
	n := kind.Node.New()
	n.Name, n.Labels = name, map[string]string{corev1.LabelHostname: name}
	n.Status.Allocatable = corev1.ResourceList{
		corev1.ResourceCPU: resource.MustParse(cpu), corev1.ResourceMemory: resource.MustParse("8Gi"), corev1.ResourcePods: resource.MustParse("10"),
	}
	controllertest.Create(cp, kind.Node, n)
	return controllertest.MutateStatus(cp, kind.Node, "", name, func(now *corev1.Node) { now.Status = n.Status })
}

func newPod(name, cpu string) *corev1.Pod {
	p := kind.Pod.New()
	p.Namespace, p.Name = "default", name
	p.Spec.Containers = []corev1.Container{{Name: "c", Image: "any", Resources: corev1.ResourceRequirements{
		Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu)},
	}}}
	return p
}

func bound(p *corev1.Pod) bool { return p.Spec.NodeName != "" }

func scheduled(p *corev1.Pod) *corev1.PodCondition {
	for i := range p.Status.Conditions {
		if p.Status.Conditions[i].Type == corev1.PodScheduled {
			return &p.Status.Conditions[i]
		}
	}
	return nil
}

func run(t *testing.T, cp *controllertest.ControlPlane, c client.Client, cfg scheduler.Config, more ...scheduler.Plugin) *scheduler.Scheduler {
	s, err := scheduler.New(c, append(plugins.Default(), more...), cfg)
	require.NoError(t, err)
	cp.Run(s)
	return s
}

func TestPodsAreBoundAndExplained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t)
		s := run(t, cp, cp.Client, scheduler.Config{})
		addNode(cp, "small", "1")
		controllertest.Create(cp, kind.Pod, newPod("fits", "500m"))
		controllertest.WaitFor(cp, kind.Pod, "default", "fits", bound)

		big := controllertest.Create(cp, kind.Pod, newPod("big", "3"))
		p := controllertest.WaitFor(cp, kind.Pod, "default", "big", func(p *corev1.Pod) bool { return scheduled(p) != nil })
		require.Equal(t, "0/1 nodes are available: 1 Insufficient cpu. preemption: 0/1 nodes are available: 1 Preemption is not helpful for scheduling.", scheduled(p).Message)
		require.Equal(t, corev1.PodReasonUnschedulable, scheduled(p).Reason)
		e, err := s.Explain(big)
		require.NoError(t, err)
		require.Equal(t, scheduled(p).Message, e.Message)
		require.Equal(t, "NodeResourcesFit", e.Targets[0].Reasons[0].Plugin)

		addNode(cp, "large", "4") // it comes, and the pod that waited goes there
		p = controllertest.WaitFor(cp, kind.Pod, "default", "big", bound)
		require.Equal(t, "large", p.Spec.NodeName)
		synctest.Wait()
		reasons := map[string]int{}
		for _, ev := range controllertest.List(cp, kind.Event, "default") {
			reasons[ev.Reason]++
		}
		require.Equal(t, map[string]int{"Scheduled": 2, "FailedScheduling": 1}, reasons)
		require.True(t, slices.ContainsFunc(controllertest.List(cp, kind.Event, "default"), func(e *corev1.Event) bool {
			return e.Message == "Successfully assigned default/fits to small"
		}))
	})
}

func TestRoomThatBecomesFreeIsUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t)
		run(t, cp, cp.Client, scheduler.Config{})
		addNode(cp, "n", "1")
		controllertest.Create(cp, kind.Pod, newPod("first", "800m"))
		controllertest.WaitFor(cp, kind.Pod, "default", "first", bound)
		controllertest.Create(cp, kind.Pod, newPod("second", "800m"))
		controllertest.WaitFor(cp, kind.Pod, "default", "second", func(p *corev1.Pod) bool { return scheduled(p) != nil })
		require.NoError(t, client.For(cp.Client, kind.Pod).Delete(cp.Context(), "default", "first", client.GracePeriod(0)))
		controllertest.WaitFor(cp, kind.Pod, "default", "second", bound)
	})
}

// TestRoomOfAResizedPodIsUsed makes a pod smaller. What it has counts until its node has taken it back.
func TestRoomOfAResizedPodIsUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t)
		run(t, cp, cp.Client, scheduler.Config{})
		addNode(cp, "n", "1")
		controllertest.Create(cp, kind.Pod, newPod("first", "800m"))
		controllertest.WaitFor(cp, kind.Pod, "default", "first", bound)
		holds := func(cpu string) {
			controllertest.MutateStatus(cp, kind.Pod, "default", "first", func(p *corev1.Pod) {
				amount := corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu)}
				p.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "c", Resources: &corev1.ResourceRequirements{Requests: amount}, AllocatedResources: amount}}
			})
		}
		holds("800m")
		controllertest.Create(cp, kind.Pod, newPod("second", "800m"))
		controllertest.WaitFor(cp, kind.Pod, "default", "second", func(p *corev1.Pod) bool { return scheduled(p) != nil })

		_, err := client.For(cp.Client, kind.Pod).Patch(cp.Context(), "default", "first", types.StrategicMergePatchType,
			[]byte(`{"spec":{"containers":[{"name":"c","resources":{"requests":{"cpu":"100m"}}}]}}`), func(r *client.Request) { r.Subresource = "resize" })
		require.NoError(t, err)
		<-time.After(time.Minute)
		require.False(t, bound(get(cp, "second")))
		holds("100m")
		controllertest.WaitFor(cp, kind.Pod, "default", "second", bound)
	})
}

// TestNothingIsOvercommitted lets bindings fail and replies get lost while many pods compete for few nodes.
func TestNothingIsOvercommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t)
		faulty := cp.Faults.Wrap(cp.Client)
		for i := range 4 {
			addNode(cp, fmt.Sprintf("n%d", i), "1")
		}
		refused := cp.Faults.Inject(controllertest.Fault{Verb: client.Create, Kind: kind.Pod.Kind(), Subresource: "binding", Count: 5, Err: apierrors.NewInternalError(errors.New("injected"))})
		lost := cp.Faults.Inject(controllertest.Fault{Verb: client.Create, Kind: kind.Pod.Kind(), Subresource: "binding", Count: 5, LoseReply: true})
		run(t, cp, faulty, scheduler.Config{})
		for i := range 30 {
			controllertest.Create(cp, kind.Pod, newPod(fmt.Sprintf("p%02d", i), "250m"))
		}
		<-time.After(10 * time.Minute)
		require.Equal(t, 5, refused.Hits())
		require.Equal(t, 5, lost.Hits())
		perNode := map[string]int{}
		for _, p := range controllertest.List(cp, kind.Pod, "default") {
			perNode[p.Spec.NodeName]++
		}
		require.Equal(t, map[string]int{"n0": 4, "n1": 4, "n2": 4, "n3": 4, "": 14}, perNode)
	})
}

// gate waits for a permit, and counts what was reserved.
type gate struct{ reserved, undone chan string }

func (gate) Name() string { return "Gate" }
func (g gate) Reserve(_ context.Context, c *scheduler.Cycle, _ *scheduler.Target) *scheduler.Verdict {
	g.reserved <- c.Unit.Key().Name
	return nil
}
func (g gate) Unreserve(_ context.Context, c *scheduler.Cycle, _ *scheduler.Target) {
	g.undone <- c.Unit.Key().Name
}
func (gate) Permit(context.Context, *scheduler.Cycle, *scheduler.Target) (*scheduler.Verdict, time.Duration) {
	return &scheduler.Verdict{Code: scheduler.Wait}, time.Minute
}

func TestPermit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t)
		g := gate{make(chan string, 100), make(chan string, 100)}
		s := run(t, cp, cp.Client, scheduler.Config{}, g)
		addNode(cp, "n", "4")
		pod := controllertest.Create(cp, kind.Pod, newPod("p", "1"))
		require.Equal(t, "p", <-g.reserved)
		synctest.Wait()
		require.Equal(t, int64(3000), s.Snapshot().Targets[0].Free().MilliCPU, "a pod that waits for a permit holds its place")
		require.Equal(t, "p", <-g.undone, "after a minute without a permit")
		require.Equal(t, "p", <-g.reserved, "and tried again")
		synctest.Wait()
		require.False(t, s.Allow(controller.KeyOf(pod), "Other"))
		require.True(t, s.Allow(controller.KeyOf(pod), "Gate"))
		controllertest.WaitFor(cp, kind.Pod, "default", "p", bound)
	})
}

func TestNewNamesWhatIsWrong(t *testing.T) {
	cp := newControlPlane(t)
	for want, f := range map[string]func() error{
		"given twice": func() error {
			_, err := scheduler.New(cp.Client, append(plugins.Default(), plugins.Taints{}), scheduler.Config{})
			return err
		},
		"has no stage": func() error {
			_, err := scheduler.New(cp.Client, append(plugins.Default(), stageless{}), scheduler.Config{})
			return err
		},
		"Weights": func() error {
			_, err := scheduler.New(cp.Client, plugins.Default(), scheduler.Config{Weights: map[string]int64{"Nope": 1}})
			return err
		},
		"ReserveAfter = -1s": func() error {
			_, err := scheduler.New(cp.Client, nil, scheduler.Config{ReserveAfter: -time.Second})
			return err
		},
		"Workload.Targets": func() error {
			_, err := scheduler.New(cp.Client, nil, scheduler.Config{Workload: scheduler.Workload{Units: kind.Pod.Kind()}})
			return err
		},
	} {
		require.ErrorContains(t, f(), want)
	}
}

// racks and jobs are an application's own kinds: jobs are placed on racks by the default stages.
type rackSpec struct {
	Slots int64 `json:"slots"`
}
type jobSpec struct {
	Slots    int64  `json:"slots"`
	Priority int32  `json:"priority,omitempty"`
	Rack     string `json:"rack,omitempty"`
}
type (
	none struct{}
	rack = kind.Object[rackSpec, none]
	job  = kind.Object[jobSpec, none]
)

// farm is a control plane with two racks, of 2 and 8 slots, and a scheduler of jobs.
func farm(t *testing.T, change func(*scheduler.Workload, kind.Type[*job]), more ...scheduler.Plugin) (cp *controllertest.ControlPlane, add func(name string, slots int64, priority int32), on func(name, rack string)) {
	racks := kind.Must(kind.Define[rackSpec, none]("example.com/v1", "Rack"))
	jobs := kind.Must(kind.Define[jobSpec, none]("example.com/v1", "RenderJob"))
	slots := func(n int64) corev1.ResourceList {
		return corev1.ResourceList{"example.com/slots": *resource.NewQuantity(n, resource.DecimalSI)}
	}
	work := scheduler.Place(jobs, racks,
		func(j *job) *corev1.Pod {
			return &corev1.Pod{ObjectMeta: j.ObjectMeta, Spec: corev1.PodSpec{NodeName: j.Spec.Rack, Priority: &j.Spec.Priority, Containers: []corev1.Container{{
				Resources: corev1.ResourceRequirements{Requests: slots(j.Spec.Slots)},
			}}}}
		},
		func(r *rack) *corev1.Node {
			return &corev1.Node{ObjectMeta: r.ObjectMeta, Status: corev1.NodeStatus{Allocatable: slots(r.Spec.Slots)}}
		},
		func(ctx context.Context, c client.Client, j *job, target string) error {
			_, err := client.For(c, jobs).Mutate(ctx, j.Namespace, j.Name, func(now *job) error { now.Spec.Rack = target; return nil })
			return err
		})
	change(&work, jobs)
	cp = newControlPlane(t, controllertest.Kinds(racks.Kind(), jobs.Kind()))
	run(t, cp, cp.Client, scheduler.Config{Workload: work}, more...)
	for i, n := range []int64{2, 8} {
		r := racks.New()
		r.Namespace, r.Name, r.Spec.Slots = "default", fmt.Sprintf("rack-%d", i), n
		controllertest.Create(cp, racks, r)
	}
	add = func(name string, slots int64, priority int32) {
		j := jobs.New()
		j.ObjectMeta = metav1.ObjectMeta{Namespace: "default", Name: name}
		j.Spec.Slots, j.Spec.Priority = slots, priority
		controllertest.Create(cp, jobs, j)
	}
	return cp, add, func(name, rack string) {
		controllertest.WaitFor(cp, jobs, "default", name, func(j *job) bool { return j.Spec.Rack == rack })
	}
}

func TestOwnKindsAreScheduled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, add, on := farm(t, func(*scheduler.Workload, kind.Type[*job]) {})
		add("film", 5, 0)
		on("film", "rack-1")
		add("urgent", 5, 10)
		<-time.After(time.Minute)
		on("urgent", "") // nobody said that a job may be pushed out
		on("film", "rack-1")
	})
}

// TestOwnKindsArePreempted takes jobs off their rack instead of deleting them: they are placed anew.
func TestOwnKindsArePreempted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp, add, on := farm(t, func(w *scheduler.Workload, jobs kind.Type[*job]) {
			w.Evict = func(ctx context.Context, c client.Client, obj kind.Instance, _ string) error {
				_, err := client.For(c, jobs).Mutate(ctx, obj.GetNamespace(), obj.GetName(), func(now *job) error { now.Spec.Rack = ""; return nil })
				return err
			}
		})
		add("film", 7, 0)
		on("film", "rack-1")
		add("trailer", 2, 0)
		on("trailer", "rack-0")
		add("urgent", 7, 10)
		on("urgent", "rack-1")
		on("film", "")
		synctest.Wait()
		require.Equal(t, []string{"film"}, slices.Collect(maps.Keys(preempted(cp))))
		require.Contains(t, preempted(cp)["film"], "Preempted by renderjob ")
		require.Contains(t, preempted(cp)["film"], " on rack rack-1")
	})
}

// TestKindsThatAreMissing runs schedulers of racks, for which the server has no kind, or gets one a little later.
func TestKindsThatAreMissing(t *testing.T) {
	racks := kind.Must(kind.Define[rackSpec, none]("example.com/v1", "Rack"))
	work := scheduler.Place(kind.Pod, racks, func(p *corev1.Pod) *corev1.Pod { return p },
		func(*rack) *corev1.Node { return &corev1.Node{} }, func(context.Context, client.Client, *corev1.Pod, string) error { return nil })
	for _, late := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			cp := newControlPlane(t, controllertest.Kinds(racks.Kind()))
			missing := controllertest.Fault{Verb: client.List, Kind: racks.Kind(), Err: apierrors.NewGenericServerResponse(404, "list", racks.Kind().GroupResource(), "", "not served", 0, true)}
			if late {
				missing.Count = 3
			}
			cp.Faults.Inject(missing)
			s, err := scheduler.New(cp.Faults.Wrap(cp.Client), plugins.Default(), scheduler.Config{Workload: work})
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			start := time.Now()
			err = s.Run(ctx)
			if late {
				require.NoError(t, err)
				return
			}
			require.ErrorContains(t, err, "Workload.Targets: the server has no kind Rack of example.com/v1: add it")
			require.Less(t, time.Since(start), time.Minute)
		})
	}
}

// fit is a stage of a program's own.
type fit func(pod *corev1.Pod, node *corev1.Node) bool

func (fit) Name() string { return "Fit" }
func (f fit) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	if !f(c.Unit.Pod, t.Node) {
		return scheduler.Reject("no fit")
	}
	return nil
}

// TestOwnStagesSeeEveryChange has stages that look at what no default one looks at.
func TestOwnStagesSeeEveryChange(t *testing.T) {
	change := func(obj metav1.Object) { obj.SetAnnotations(map[string]string{"fits": "yes"}) }
	changed := func(obj metav1.Object) bool { return obj.GetAnnotations()["fits"] == "yes" }
	flaky := corev1.NodeCondition{Type: "Flaky", Status: corev1.ConditionFalse}
	for name, test := range map[string]struct {
		fits fit
		node func(*corev1.Node)
		pod  func(*corev1.Pod)
	}{
		"annotation of a node": {fits: func(_ *corev1.Pod, n *corev1.Node) bool { return changed(n) }, node: func(n *corev1.Node) { change(n) }},
		"annotation of a pod":  {fits: func(p *corev1.Pod, _ *corev1.Node) bool { return changed(p) }, pod: func(p *corev1.Pod) { change(p) }},
		"condition of a node": {
			fits: func(_ *corev1.Pod, n *corev1.Node) bool { return slices.Contains(n.Status.Conditions, flaky) },
			node: func(n *corev1.Node) { n.Status.Conditions = append(n.Status.Conditions, flaky) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cp := newControlPlane(t)
				run(t, cp, cp.Client, scheduler.Config{}, test.fits)
				addNode(cp, "n", "4")
				controllertest.Create(cp, kind.Pod, newPod("p", "1"))
				controllertest.WaitFor(cp, kind.Pod, "default", "p", func(p *corev1.Pod) bool { return scheduled(p) != nil })
				time.Sleep(time.Minute)
				if test.node != nil {
					controllertest.Mutate(cp, kind.Node, "", "n", test.node)
					controllertest.MutateStatus(cp, kind.Node, "", "n", test.node)
				} else {
					controllertest.Mutate(cp, kind.Pod, "default", "p", test.pod)
				}
				controllertest.WaitFor(cp, kind.Pod, "default", "p", bound)
			})
		})
	}
}

// TestProfiles has two ways to choose nodes, which see each other's pods.
func TestProfiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t)
		usual := plugins.Default()
		run := func(cfg scheduler.Config) error {
			s, err := scheduler.New(cp.Client, usual, cfg)
			if err == nil {
				cp.Run(s)
			}
			return err
		}
		for want, profiles := range map[string]map[string]scheduler.Profile{
			"plugin NodeName is given twice": {"packed": {Plugins: plugins.Default()}},
			"want another name":              {"default-scheduler": {}},
			`Profiles["packed"]: Weights["Full"] = 1: want a weight of 0 or more for one of Coscheduling, `: {"packed": {Weights: map[string]int64{"Full": 1}}},
			"the scheduler has no plugin Taints": {"packed": {Without: []string{"Taints"}}},
			"plugin VolumeRestrictions has state, so all profiles must share": {
				"packed": {Without: []string{"VolumeRestrictions"}, Plugins: []scheduler.Plugin{&plugins.VolumeRestrictions{}}},
			},
		} {
			require.ErrorContains(t, run(scheduler.Config{Profiles: profiles}), want)
		}
		require.NoError(t, run(scheduler.Config{Profiles: map[string]scheduler.Profile{
			"packed": {Plugins: []scheduler.Plugin{fullFirst{}}, Without: []string{"DefaultPreemption"}, Weights: map[string]int64{"FullFirst": 100}},
			"same":   {},
		}}))
		addNode(cp, "a", "4")
		addNode(cp, "b", "4")
		place := func(name, scheduler string) string {
			p := newPod(name, "1")
			p.Spec.SchedulerName = scheduler
			controllertest.Create(cp, kind.Pod, p)
			return controllertest.WaitFor(cp, kind.Pod, "default", name, bound).Spec.NodeName
		}
		first := place("first", "")
		require.Equal(t, first, place("second", "packed"))
		require.NotEqual(t, first, place("third", "default-scheduler"))
		require.Equal(t, first, place("fourth", "packed"))
		require.Equal(t, first, place("fifth", "packed"))
		require.NotEqual(t, first, place("sixth", "packed"), "the other profile's pod counts")
		seventh := newPod("seventh", "3")
		seventh.Spec.SchedulerName = "same"
		controllertest.Create(cp, kind.Pod, seventh)
		synctest.Wait()
		time.Sleep(time.Second)
		require.Contains(t, scheduled(get(cp, "seventh")).Message, "0/2 nodes are available: 2 Insufficient cpu.")
	})
}

// fullFirst prefers nodes that have more pods.
type fullFirst struct{}

func (fullFirst) Name() string                                        { return "FullFirst" }
func (fullFirst) Score(_ *scheduler.Cycle, t *scheduler.Target) int64 { return int64(len(t.Units)) }

// asks counts how often it is asked, and refuses.
type asks struct{ n *atomic.Int64 }

func (asks) Name() string                                       { return "Asks" }
func (asks) Group(u *scheduler.Unit) (scheduler.Grouping, bool) { return scheduler.Grouping{}, true }
func (a asks) Filter(*scheduler.Cycle, *scheduler.Target) *scheduler.Verdict {
	a.n.Add(1)
	return scheduler.Reject("closed")
}

// TestEqualPodsShareARefusal has nodes asked about for one of many pods that are alike, and all of them told why they wait.
func TestEqualPodsShareARefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := newControlPlane(t)
		for i := range 10 {
			addNode(cp, fmt.Sprintf("n%d", i), "1")
		}
		for i := range 20 {
			controllertest.Create(cp, kind.Pod, newPod(fmt.Sprintf("p%02d", i), "100m"))
		}
		n := new(atomic.Int64)
		run(t, cp, cp.Client, scheduler.Config{}, asks{n})
		synctest.Wait()
		require.Less(t, n.Load(), int64(50))
		for _, p := range controllertest.List(cp, kind.Pod, "default") {
			require.Contains(t, scheduled(p).Message, "0/10 nodes are available: 10 closed.")
		}
		before := n.Load()
		<-time.After(6 * time.Minute)
		require.Greater(t, n.Load(), before)
		require.Less(t, n.Load(), before+50)
	})
}
