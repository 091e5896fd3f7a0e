package scheduler_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	jobcontroller "github.com/keelson-dev/keelson/controller/job"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

func gangJob(cp *controllertest.ControlPlane, name, spec string) {
	cp.Apply(fmt.Sprintf("{apiVersion: batch/v1, kind: Job, metadata: {name: %s}, spec: {%s, template: {spec: {restartPolicy: Never, "+
		"schedulingGroup: {podGroupName: train}, containers: [{name: c, image: i, resources: {requests: {cpu: '1'}}}]}}}}", name, spec))
}

// endPods gives the pods that are placed and active these phases, in the order of their names. There must be exactly that many.
func endPods(t *testing.T, cp *controllertest.ControlPlane, phases ...corev1.PodPhase) {
	t.Helper()
	<-time.After(time.Minute)
	var placed []string
	for _, p := range controllertest.List(cp, kind.Pod, "default") {
		if bound(p) && controller.PodActive(p) {
			placed = append(placed, p.Name)
		}
	}
	require.Len(t, placed, len(phases))
	for i, name := range placed {
		controllertest.MutateStatus(cp, kind.Pod, "default", name, func(p *corev1.Pod) { p.Status.Phase = phases[i] })
	}
}

func withGangOfTwo(t *testing.T) *controllertest.ControlPlane {
	cp := newControlPlane(t)
	require.NoError(t, jobcontroller.New(cp.Manager, jobcontroller.Config{}))
	cp.Start()
	addNode(cp, "a", "2")
	controllertest.Create(cp, kind.PodGroup, podGroup("train", 2))
	return cp
}

func TestGangJobEnds(t *testing.T) {
	const succeeded, failed = corev1.PodSucceeded, corev1.PodFailed
	for name, c := range map[string]struct {
		specs []string
		first []corev1.PodPhase
	}{
		"a member is replaced":        {[]string{"parallelism: 2, completions: 2, completionMode: Indexed"}, []corev1.PodPhase{succeeded, failed}},
		"more completions":            {[]string{"parallelism: 2, completions: 3"}, []corev1.PodPhase{succeeded, succeeded}},
		"two Jobs in a gang":          {[]string{"completions: 1", "completions: 1"}, []corev1.PodPhase{succeeded, failed}},
		"an index failed permanently": {[]string{"parallelism: 2, completions: 3, completionMode: Indexed, backoffLimitPerIndex: 0"}, []corev1.PodPhase{failed, failed}},
	} {
		for _, between := range []string{"nothing", "restart", "restart and ended pods deleted"} {
			if len(c.specs) > 1 && between == "restart and ended pods deleted" {
				continue // nothing ties the finished Job to the gang then
			}
			t.Run(name+"/"+between, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					cp := withGangOfTwo(t)
					first, err := scheduler.New(cp.Client, plugins.Default(), scheduler.Config{})
					require.NoError(t, err)
					ctx, stop := context.WithCancel(t.Context())
					defer stop()
					cp.Run(controller.RunnableFunc(func(context.Context) error { return first.Run(ctx) }))
					for i, spec := range c.specs {
						gangJob(cp, fmt.Sprint("job", i), spec)
					}
					if <-time.After(time.Minute); between != "nothing" {
						stop()
					}
					endPods(t, cp, c.first...)
					<-time.After(time.Minute)
					for _, p := range controllertest.List(cp, kind.Pod, "default") {
						if between == "restart and ended pods deleted" && controller.PodEnded(p) {
							controllertest.Delete(cp, kind.Pod, "default", p.Name)
						}
					}
					if between != "nothing" {
						run(t, cp, cp.Client, scheduler.Config{})
					}
					endPods(t, cp, succeeded)
					<-time.After(time.Minute)
					for _, j := range controllertest.List(cp, kind.Job, "default") {
						require.NotNil(t, controller.JobEnded(&j.Status), j.Name)
					}
				})
			})
		}
	}
}

func TestGangStaysWholeAfterMembersEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := withGangOfTwo(t)
		run(t, cp, cp.Client, scheduler.Config{})
		gangJob(cp, "first", "parallelism: 2, completions: 2")
		<-time.After(time.Minute)
		other := newPod("other", "1")
		other.Spec.NodeName = "a"
		controllertest.Create(cp, kind.Pod, other)
		endPods(t, cp, corev1.PodFailed, corev1.PodFailed, corev1.PodRunning)
		endPods(t, cp, corev1.PodSucceeded) // only the other pod: one CPU is not enough for two replacements
		endPods(t, cp, corev1.PodSucceeded, corev1.PodSucceeded)

		gangJob(cp, "second", "completions: 1")
		endPods(t, cp) // the first Job's pods do not count for a new Job
	})
}

// pausing holds up the first decision about a pod for a second.
type pausing struct {
	pod    string
	paused bool
}

func (*pausing) Name() string { return "Pausing" }

func (p *pausing) PreFilter(c *scheduler.Cycle) *scheduler.Verdict {
	if c.Unit.Key().Name == p.pod && !p.paused {
		p.paused = true
		<-time.After(time.Second)
	}
	return nil
}

func TestAMemberThatLeavesDuringADecisionDoesNotCount(t *testing.T) {
	for _, size := range []int{2, 3} { // one replacement, and several
		synctest.Test(t, func(t *testing.T) {
			cp := newControlPlane(t)
			addNode(cp, "a", "8")
			controllertest.Create(cp, kind.PodGroup, podGroup("train", int32(size)))
			pods := gangOf("train", size, "1")
			pods[0].Spec.NodeName = "a"
			createAll(cp, pods)
			run(t, cp, cp.Client, scheduler.Config{}, &pausing{pod: "train-1"})
			<-time.After(time.Second / 2)
			controllertest.MutateStatus(cp, kind.Pod, "default", "train-0", func(p *corev1.Pod) { p.Status.Phase = corev1.PodFailed })
			<-time.After(time.Minute)
			require.False(t, bound(get(cp, "train-1")), "a gang of %d", size)
		})
	}
}
