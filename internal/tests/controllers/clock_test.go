package controllers_test

import (
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/cronjob"
	"github.com/keelson-dev/keelson/controller/daemonset"
	"github.com/keelson-dev/keelson/controller/deployment"
	"github.com/keelson-dev/keelson/controller/disruption"
	"github.com/keelson-dev/keelson/controller/job"
	"github.com/keelson-dev/keelson/controller/nodelifecycle"
	"github.com/keelson-dev/keelson/controller/replicaset"
	"github.com/keelson-dev/keelson/controller/statefulset"
)

const (
	appTemplate = "selector: {matchLabels: {app: a}}, template: {metadata: {labels: {app: a}}, spec: {containers: [{name: c, image: i}]}}"
	jobTemplate = "template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}"
)

// setBack runs a test for several backward clock jumps. A bubble's clock cannot be set, so the test stores the time from before the jump, which is in
// the future, and then starts the controllers.
func setBack(t *testing.T, test func(t *testing.T, cp *controllertest.ControlPlane, before metav1.Time)) {
	for _, jump := range []time.Duration{20 * time.Minute, 10 * time.Hour, 56 * 365 * 24 * time.Hour} {
		t.Run(jump.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				test(t, controllertest.New(t), metav1.NewTime(time.Now().Add(jump)))
			})
		})
	}
}

func pass(cp *controllertest.ControlPlane, d time.Duration) {
	<-time.After(d)
	cp.Idle()
}

func podsOf(cp *controllertest.ControlPlane) []*corev1.Pod {
	return controllertest.List(cp, kind.Pod, "default")
}

func finish(cp *controllertest.ControlPlane, pod string, phase corev1.PodPhase, at metav1.Time) {
	controllertest.MutateStatus(cp, kind.Pod, "default", pod, func(p *corev1.Pod) {
		p.Status.Phase = phase
		p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionFalse, LastTransitionTime: at}}
	})
}

func TestClockSetBackMinReady(t *testing.T) {
	for name, available := range map[string]func(*controllertest.ControlPlane) int32{
		"ReplicaSet": func(cp *controllertest.ControlPlane) int32 {
			return controllertest.Get(cp, kind.ReplicaSet, "default", "a").Status.AvailableReplicas
		},
		"StatefulSet": func(cp *controllertest.ControlPlane) int32 {
			return controllertest.Get(cp, kind.StatefulSet, "default", "a").Status.AvailableReplicas
		},
		"DaemonSet": func(cp *controllertest.ControlPlane) int32 {
			return controllertest.Get(cp, kind.DaemonSet, "default", "a").Status.NumberAvailable
		},
	} {
		for _, minReady := range []int{0, 30} {
			t.Run(fmt.Sprint(name, minReady), func(t *testing.T) {
				setBack(t, func(t *testing.T, cp *controllertest.ControlPlane, before metav1.Time) {
					require.NoError(t, replicaset.New(cp.Manager, replicaset.Config{}))
					require.NoError(t, statefulset.New(cp.Manager, statefulset.Config{}))
					require.NoError(t, daemonset.New(cp.Manager, daemonset.Config{}))
					cp.Start()
					controllertest.Create(cp, kind.Node, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n"}})
					controllertest.Mutate(cp, kind.Node, "", "n", func(n *corev1.Node) { n.Spec.Taints = nil })
					cp.Apply(fmt.Sprintf("{apiVersion: apps/v1, kind: %s, metadata: {name: a}, spec: {minReadySeconds: %d, %s}}", name, minReady, appTemplate))
					cp.Idle()
					controllertest.MutateStatus(cp, kind.Pod, "default", podsOf(cp)[0].Name, func(p *corev1.Pod) {
						p.Status.Phase = corev1.PodRunning
						p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: before}}
					})
					if minReady > 0 {
						pass(cp, 29*time.Second)
						require.Zero(t, available(cp))
					}
					pass(cp, 2*time.Second)
					require.EqualValues(t, 1, available(cp))
				})
			})
		}
	}
}

func TestClockSetBackProgressDeadline(t *testing.T) {
	setBack(t, func(t *testing.T, cp *controllertest.ControlPlane, before metav1.Time) {
		require.NoError(t, deployment.New(cp.Manager, deployment.Config{}))
		cp.Start()
		cp.Apply("{apiVersion: apps/v1, kind: Deployment, metadata: {name: a}, spec: {progressDeadlineSeconds: 60, " + appTemplate + "}}")
		cp.Idle()
		controllertest.MutateStatus(cp, kind.Deployment, "default", "a", func(d *appsv1.Deployment) {
			for i := range d.Status.Conditions {
				d.Status.Conditions[i].LastUpdateTime = before
			}
		})
		pass(cp, 61*time.Second)
		require.Contains(t, fmt.Sprint(controllertest.Get(cp, kind.Deployment, "default", "a").Status.Conditions), "ProgressDeadlineExceeded")
	})
}

func TestClockSetBackJob(t *testing.T) {
	start := func(t *testing.T, cp *controllertest.ControlPlane, spec string, began metav1.Time) {
		cp.Apply("{apiVersion: batch/v1, kind: Job, metadata: {name: a}, spec: {" + spec + jobTemplate + "}}")
		controllertest.MutateStatus(cp, kind.Job, "default", "a", func(j *batchv1.Job) { j.Status.StartTime = &began })
		require.NoError(t, job.New(cp.Manager, job.Config{}))
		cp.Start()
		cp.Idle()
	}
	status := func(cp *controllertest.ControlPlane) *batchv1.JobStatus {
		return &controllertest.Get(cp, kind.Job, "default", "a").Status
	}
	t.Run("back-off and completion", func(t *testing.T) {
		setBack(t, func(t *testing.T, cp *controllertest.ControlPlane, before metav1.Time) {
			start(t, cp, "completions: 2, ", before)
			finishActive := func(phase corev1.PodPhase, at metav1.Time) {
				for _, p := range podsOf(cp) {
					if controller.PodActive(p) {
						finish(cp, p.Name, phase, at)
					}
				}
			}
			finishActive(corev1.PodFailed, before)
			pass(cp, 9*time.Second)
			require.Len(t, podsOf(cp), 1)
			pass(cp, 2*time.Second)
			require.Len(t, podsOf(cp), 2)
			finishActive(corev1.PodSucceeded, before)
			pass(cp, time.Minute)
			finishActive(corev1.PodFailed, metav1.Now())
			pass(cp, 9*time.Second)
			require.Len(t, podsOf(cp), 3, "a success with a later timestamp does not cancel the back-off")
			pass(cp, 2*time.Second)
			finishActive(corev1.PodSucceeded, metav1.Now())
			pass(cp, time.Second)
			require.NotNil(t, status(cp).CompletionTime)
		})
	})
	t.Run("deadline", func(t *testing.T) {
		setBack(t, func(t *testing.T, cp *controllertest.ControlPlane, before metav1.Time) {
			start(t, cp, "activeDeadlineSeconds: 60, ", before)
			pass(cp, 59*time.Second)
			require.Empty(t, status(cp).Conditions)
			pass(cp, 2*time.Second)
			require.Contains(t, fmt.Sprint(status(cp).Conditions), batchv1.JobReasonDeadlineExceeded)
		})
	})
	t.Run("TTL", func(t *testing.T) {
		setBack(t, func(t *testing.T, cp *controllertest.ControlPlane, before metav1.Time) {
			start(t, cp, "completions: 0, ttlSecondsAfterFinished: 60, ", before)
			controllertest.MutateStatus(cp, kind.Job, "default", "a", func(j *batchv1.Job) { controller.JobEnded(&j.Status).LastTransitionTime = before })
			pass(cp, 59*time.Second)
			require.True(t, controllertest.Exists(cp, kind.Job, "default", "a"))
			pass(cp, 2*time.Second)
			require.False(t, controllertest.Exists(cp, kind.Job, "default", "a"))
		})
	})
}

func TestClockSetBackCronJob(t *testing.T) {
	setBack(t, func(t *testing.T, cp *controllertest.ControlPlane, before metav1.Time) {
		cp.Apply("{apiVersion: batch/v1, kind: CronJob, metadata: {name: a}, spec: {schedule: '* * * * *', successfulJobsHistoryLimit: 1, " +
			"jobTemplate: {spec: {completions: 0, " + jobTemplate + "}}}}")
		cron := controllertest.MutateStatus(cp, kind.CronJob, "default", "a", func(c *batchv1.CronJob) {
			c.Status.LastScheduleTime, c.Status.LastSuccessfulTime = &before, &before
		})
		old := &batchv1.Job{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "old"}, Spec: cron.Spec.JobTemplate.Spec}
		controller.SetOwner(cron, old, kind.CronJob.Kind())
		controllertest.Create(cp, kind.Job, old)
		controllertest.MutateStatus(cp, kind.Job, "default", "old", func(j *batchv1.Job) { j.Status.StartTime = &before })
		require.NoError(t, job.New(cp.Manager, job.Config{}))
		require.NoError(t, cronjob.New(cp.Manager, cronjob.Config{}))
		cp.Start()
		for range 3 {
			pass(cp, 61*time.Second)
			run := time.Now().Truncate(time.Minute).Unix()
			status := controllertest.Get(cp, kind.CronJob, "default", "a").Status
			require.Equal(t, run, status.LastScheduleTime.Unix())
			require.Equal(t, run, status.LastSuccessfulTime.Unix())
			jobs := controllertest.List(cp, kind.Job, "default")
			require.Len(t, jobs, 1)
			require.Equal(t, fmt.Sprint("a-", run/60), jobs[0].Name, "the history keeps the latest Job")
		}
	})
}

func TestClockSetBackDisruptionBudget(t *testing.T) {
	setBack(t, func(t *testing.T, cp *controllertest.ControlPlane, before metav1.Time) {
		cp.Apply("{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {containers: [{name: c, image: i}]}}")
		cp.Apply("{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: a}, spec: {selector: {}, minAvailable: 0}}")
		controllertest.MutateStatus(cp, kind.PodDisruptionBudget, "default", "a", func(b *policyv1.PodDisruptionBudget) {
			b.Status.DisruptedPods = map[string]metav1.Time{"a": before}
		})
		require.NoError(t, disruption.New(cp.Manager, disruption.Config{Server: cp.Server}))
		cp.Start()
		pass(cp, time.Minute)
		require.Len(t, controllertest.Get(cp, kind.PodDisruptionBudget, "default", "a").Status.DisruptedPods, 1)
		pass(cp, 2*time.Minute)
		require.Empty(t, controllertest.Get(cp, kind.PodDisruptionBudget, "default", "a").Status.DisruptedPods)
	})
}

// tainted creates a node with a NoExecute taint and a pod that tolerates it for some seconds, and starts the node lifecycle controller.
func tainted(t *testing.T, cp *controllertest.ControlPlane, key string, added metav1.Time, seconds int64, wait time.Duration) {
	controllertest.Create(cp, kind.Node, &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: "n"},
		Spec:       corev1.NodeSpec{Taints: []corev1.Taint{{Key: key, Effect: corev1.TaintEffectNoExecute, TimeAdded: &added}}},
		Status:     corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionUnknown}}},
	})
	controllertest.Create(cp, kind.Node, &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: "healthy"},
		Status:     corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}},
	})
	cp.Apply(fmt.Sprintf("{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {nodeName: 'n', containers: [{name: c, image: i}], "+
		"tolerations: [{operator: Exists, effect: NoExecute, tolerationSeconds: %d}]}}", seconds))
	<-time.After(wait)
	require.NoError(t, nodelifecycle.New(cp.Manager, nodelifecycle.Config{}))
	cp.Start()
}

func TestClockSetBackTaintEviction(t *testing.T) {
	setBack(t, func(t *testing.T, cp *controllertest.ControlPlane, before metav1.Time) {
		tainted(t, cp, "example.com/drain", before, 60, 0)
		pass(cp, 59*time.Second)
		require.Nil(t, podsOf(cp)[0].DeletionTimestamp)
		pass(cp, 2*time.Second)
		require.NotNil(t, podsOf(cp)[0].DeletionTimestamp)
	})
}

func TestStartAfterForwardJumpWaitsForNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		tainted(t, cp, corev1.TaintNodeUnreachable, metav1.Now(), 300, 10*time.Hour)
		pass(cp, 10*time.Second)
		controllertest.MutateStatus(cp, kind.Node, "", "n", func(n *corev1.Node) {
			n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue, LastHeartbeatTime: metav1.Now()}}
		})
		pass(cp, time.Minute)
		require.Nil(t, podsOf(cp)[0].DeletionTimestamp)
	})
}

// TestHugeSpecs stores the largest numbers that validation accepts. A controller that sizes allocations by them would crash the process at
// every start.
func TestHugeSpecs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cp := controllertest.New(t)
		require.NoError(t, statefulset.New(cp.Manager, statefulset.Config{}))
		require.NoError(t, job.New(cp.Manager, job.Config{}))
		cp.Start()
		cp.Apply(fmt.Sprintf("{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: a}, spec: {replicas: %d, %s}}", math.MaxInt32, appTemplate))
		cp.Idle()
		require.Len(t, podsOf(cp), 1)

		cp.Apply(fmt.Sprintf("{apiVersion: batch/v1, kind: Job, metadata: {name: b}, spec: {completionMode: Indexed, completions: %d, activeDeadlineSeconds: %d, "+
			"successPolicy: {rules: [{succeededIndexes: 0-%d, succeededCount: 1}]}, %s}}", math.MaxInt32, int64(1)<<40, math.MaxInt32-1, jobTemplate))
		cp.Idle()
		finish(cp, podsOf(cp)[1].Name, corev1.PodSucceeded, metav1.Now())
		cp.Idle()
		require.NotNil(t, controllertest.Get(cp, kind.Job, "default", "b").Status.CompletionTime)

		cp.Apply(fmt.Sprintf("{apiVersion: batch/v1, kind: Job, metadata: {name: c}, spec: {completionMode: Indexed, completions: %d, %s}}", math.MaxInt32, jobTemplate))
		controllertest.MutateStatus(cp, kind.Job, "default", "c", func(j *batchv1.Job) { j.Status.CompletedIndexes = fmt.Sprint("0-", math.MaxInt32-2) })
		cp.Idle()
		require.EqualValues(t, math.MaxInt32-1, controllertest.Get(cp, kind.Job, "default", "c").Status.Succeeded)
	})
}
