package scheduler_test

import (
	"context"
	"fmt"
	"strings"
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

type taskStatus struct {
	Runner string `json:"runner,omitempty"`
	Stops  int    `json:"stops,omitempty"` // how often it was asked to stop
}

type task = kind.Object[buildSpec, taskStatus]

// mixedPool has two kinds of unit with one Go type. They are bound by status writes, and Evict only asks them to stop.
type mixedPool struct {
	*pool
	tests, deploys kind.Type[*task]
}

func plainSlots(n int64) corev1.ResourceList {
	return corev1.ResourceList{"slots": *resource.NewQuantity(n, resource.DecimalSI)}
}

func inMixedPool(t *testing.T, test func(*testing.T, *mixedPool)) {
	synctest.Test(t, func(t *testing.T) {
		p := &mixedPool{
			pool:    &pool{t: t, runners: kind.Must(kind.Define[runnerSpec, none]("example.com/v1", "Runner"))},
			tests:   kind.Must(kind.Define[buildSpec, taskStatus]("example.com/v1", "Test")),
			deploys: kind.Must(kind.Define[buildSpec, taskStatus]("example.com/v1", "Deploy")),
		}
		p.work = p.workload(p.tests)
		p.work.More = []scheduler.Workload{p.workload(p.deploys)}
		p.cp = newControlPlane(t, controllertest.Kinds(p.runners.Kind(), p.tests.Kind(), p.deploys.Kind()))
		test(t, p)
	})
}

func (p *mixedPool) workload(tasks kind.Type[*task]) scheduler.Workload {
	asPod := func(u *task) *corev1.Pod {
		pod := &corev1.Pod{ObjectMeta: u.ObjectMeta, Spec: corev1.PodSpec{NodeName: u.Status.Runner, Priority: &u.Spec.Priority}}
		pod.Spec.Containers = []corev1.Container{{Resources: corev1.ResourceRequirements{Requests: plainSlots(u.Spec.Slots)}}}
		if u.Status.Stops > 0 {
			pod.DeletionTimestamp = &u.CreationTimestamp
		}
		return pod
	}
	asNode := func(r *runner) *corev1.Node {
		return &corev1.Node{ObjectMeta: r.ObjectMeta, Status: corev1.NodeStatus{Allocatable: plainSlots(r.Spec.Slots)}}
	}
	w := scheduler.Place(tasks, p.runners, asPod, asNode, func(ctx context.Context, c client.Client, u *task, target string) error {
		_, err := client.For(c, tasks).MutateStatus(ctx, u.Namespace, u.Name, func(now *task) error {
			now.Status.Runner = target
			return nil
		})
		return err
	})
	w.Evict = func(ctx context.Context, c client.Client, u kind.Instance, _ string) error {
		_, err := client.For(c, tasks).MutateStatus(ctx, u.GetNamespace(), u.GetName(), func(now *task) error {
			if now.Status.Runner != "" {
				now.Status.Stops++
			}
			return nil
		})
		return err
	}
	return w
}

func (p *mixedPool) submit(tasks kind.Type[*task], name string, spec buildSpec) *task {
	defer time.Sleep(time.Second)
	return controllertest.Create(p.cp, tasks, &task{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}, Spec: spec})
}

func (p *mixedPool) setRunner(tasks kind.Type[*task], name, to string) {
	controllertest.MutateStatus(p.cp, tasks, "default", name, func(u *task) { u.Status = taskStatus{Runner: to} })
}

// state lists the bound units, with a "!" for each eviction.
func (p *mixedPool) state() string {
	synctest.Wait()
	var all []string
	for _, u := range append(controllertest.List(p.cp, p.tests, ""), controllertest.List(p.cp, p.deploys, "")...) {
		if u.Status.Runner != "" {
			all = append(all, u.Kind+"/"+u.Name+"@"+u.Status.Runner+strings.Repeat("!", u.Status.Stops))
		}
	}
	return strings.Join(all, " ")
}

func TestKindsShareCapacityAndQueue(t *testing.T) {
	inMixedPool(t, func(t *testing.T, p *mixedPool) {
		p.addRunner("r", runnerSpec{Slots: 2})
		p.start()
		p.submit(p.tests, "a", buildSpec{Slots: 1, Gang: "g/2"})
		require.Empty(t, p.state())
		p.submit(p.deploys, "a", buildSpec{Slots: 1, Gang: "g/2"})
		waiting := []*task{p.submit(p.deploys, "b", buildSpec{Slots: 1}), p.submit(p.tests, "b", buildSpec{Slots: 1})}
		require.Equal(t, "Test/a@r Deploy/a@r", p.state())
		for i, u := range waiting {
			byType, byUID := *u, *u
			byType.UID, byUID.TypeMeta = "", metav1.TypeMeta{}
			for _, asked := range []*task{&byType, &byUID} {
				why, err := p.scheduler.Explain(asked)
				require.NoError(t, err)
				require.Equal(t, i+1, why.Position)
				require.Contains(t, why.Message, "incoming "+strings.ToLower(u.Kind))
				require.Contains(t, eventMessages(p.cp), why.Message)
			}
		}
		_, err := p.scheduler.Explain(&task{})
		require.ErrorContains(t, err, "ambiguous")
		_, err = p.scheduler.Explain(&runner{})
		require.ErrorContains(t, err, "want a Test or Deploy")
		controllertest.Delete(p.cp, p.tests, "default", "a")
		require.Equal(t, "Deploy/a@r Deploy/b@r", p.state())
	})
}

// byKind admits a unit to the runners whose names begin with its kind.
type byKind struct{}

func (byKind) Name() string                                     { return "ByKind" }
func (byKind) Group(*scheduler.Unit) (scheduler.Grouping, bool) { return scheduler.Grouping{}, true }
func (byKind) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	if !strings.HasPrefix(t.Name, c.Unit.Kind().Singular) {
		return scheduler.RejectForGood("node(s) run another kind")
	}
	return nil
}

func TestShapesDifferByKind(t *testing.T) {
	inMixedPool(t, func(t *testing.T, p *mixedPool) {
		p.addRunner("other", runnerSpec{Slots: 9})
		p.start(byKind{})
		p.submit(p.tests, "a", buildSpec{Slots: 1})
		p.submit(p.deploys, "a", buildSpec{Slots: 1})
		p.addRunner("deployer", runnerSpec{Slots: 9})
		require.Equal(t, "Deploy/a@deployer", p.state())
	})
}

func TestKindsSpreadByAnyResourceWithinOneQuota(t *testing.T) {
	inMixedPool(t, func(t *testing.T, p *mixedPool) {
		for i := range 8 {
			p.addRunner(fmt.Sprint(i), runnerSpec{Slots: 8})
		}
		p.start(plugins.Quota{"default": plainSlots(8)})
		for i := range 5 {
			p.submit(p.tests, fmt.Sprint(i), buildSpec{Slots: 1})
			p.submit(p.deploys, fmt.Sprint(i), buildSpec{Slots: 1})
		}
		for _, target := range p.scheduler.Snapshot().Targets {
			require.Len(t, target.Units, 1)
		}
	})
}

func TestKindsCountTowardOneFairShare(t *testing.T) {
	inMixedPool(t, func(t *testing.T, p *mixedPool) {
		p.addRunner("r", runnerSpec{Slots: 2})
		p.submit(p.tests, "a", buildSpec{Slots: 1})
		p.submit(p.deploys, "a", buildSpec{Slots: 1})
		late := metav1.ObjectMeta{Namespace: "kube-system", Name: "late"}
		controllertest.Create(p.cp, p.deploys, &task{ObjectMeta: late, Spec: buildSpec{Slots: 1}})
		p.start(plugins.FairShare{})
		require.Equal(t, "Test/a@r Deploy/late@r", p.state())
	})
}

func TestGracefulPreemptionAcrossKinds(t *testing.T) {
	inMixedPool(t, func(t *testing.T, p *mixedPool) {
		p.addRunner("r", runnerSpec{Slots: 2})
		p.start()
		p.submit(p.tests, "a", buildSpec{Slots: 1, Priority: 1})
		p.submit(p.deploys, "a", buildSpec{Slots: 1, Priority: 1})
		p.submit(p.tests, "cheap", buildSpec{Slots: 2})
		urgent := p.submit(p.deploys, "urgent", buildSpec{Slots: 2, Priority: 5})
		require.Contains(t, eventMessages(p.cp), fmt.Sprintf("Preempted by deploy %s on runner r", urgent.UID))
		p.setRunner(p.tests, "cheap", "s") // a better victim, from now on
		synctest.Wait()
		p.addRunner("s", runnerSpec{Slots: 2})
		time.Sleep(6 * time.Minute)
		require.Equal(t, "Test/a@r! Test/cheap@s Deploy/a@r!", p.state())
		p.stop()
		p.start()
		require.Equal(t, "Test/a@r! Test/cheap@s Deploy/a@r!", p.state(), "after a restart")

		controllertest.Delete(p.cp, p.runners, "default", "s")
		synctest.Wait()
		controllertest.Delete(p.cp, p.tests, "default", "cheap")
		p.setRunner(p.tests, "a", "")
		time.Sleep(time.Minute)
		require.Equal(t, "Deploy/a@r!", p.state(), "the free slot is kept")
		p.setRunner(p.deploys, "a", "")
		require.Equal(t, "Deploy/urgent@r", p.state())
		controllertest.Delete(p.cp, p.deploys, "default", "urgent")
		require.Equal(t, "Test/a@r Deploy/a@r", p.state())
	})
}

func TestKindWithoutEvictIsNoVictim(t *testing.T) {
	inMixedPool(t, func(t *testing.T, p *mixedPool) {
		p.work.Evict = nil
		p.addRunner("r", runnerSpec{Slots: 2})
		p.start()
		p.submit(p.tests, "a", buildSpec{Slots: 1})
		p.submit(p.deploys, "a", buildSpec{Slots: 1, Priority: 1})
		p.submit(p.tests, "urgent", buildSpec{Slots: 1, Priority: 5})
		require.Equal(t, "Test/a@r Deploy/a@r!", p.state())
	})
}

func TestVictimIsEvictedAgainOnceItIsBound(t *testing.T) {
	inMixedPool(t, func(t *testing.T, p *mixedPool) {
		bind := p.work.Bind
		p.work.Bind = func(ctx context.Context, c client.Client, u kind.Instance, target string) error {
			time.Sleep(5 * time.Second)
			return bind(ctx, c, u, target)
		}
		p.addRunner("r", runnerSpec{Slots: 1})
		p.start()
		p.submit(p.tests, "a", buildSpec{Slots: 1})
		p.submit(p.deploys, "urgent", buildSpec{Slots: 1, Priority: 5})
		time.Sleep(5 * time.Second)
		require.Equal(t, "Test/a@r!", p.state())
	})
}

func TestMoreIsValidated(t *testing.T) {
	inMixedPool(t, func(t *testing.T, p *mixedPool) {
		for want, change := range map[string]func(*scheduler.Workload){
			"Bind: required":                          func(w *scheduler.Workload) { w.Targets, w.Node, w.Bind = nil, nil, nil },
			"Targets is nodes":                        func(w *scheduler.Workload) { w.Targets = kind.Node.Kind() },
			"More: must be empty":                     func(w *scheduler.Workload) { w.More = []scheduler.Workload{{}} },
			"Units: tests.example.com is given twice": func(w *scheduler.Workload) { w.Units = p.tests.Kind() },
		} {
			p.work.More[0] = p.workload(p.deploys)
			change(&p.work.More[0])
			cfg := scheduler.Config{Workload: p.work}
			require.ErrorContains(t, cfg.Validate(nil), "Workload.More[0]."+want)
		}
	})
}
