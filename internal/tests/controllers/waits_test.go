package controllers_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/bootstraptoken"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/daemonset"
	"github.com/keelson-dev/keelson/controller/deployment"
	"github.com/keelson-dev/keelson/controller/disruption"
	"github.com/keelson-dev/keelson/controller/job"
	"github.com/keelson-dev/keelson/controller/podautoscaler"
	"github.com/keelson-dev/keelson/controller/replicaset"
	"github.com/keelson-dev/keelson/controller/servicerange"
	"github.com/keelson-dev/keelson/controller/statefulset"
)

// protectiveWait is a time for which a controller leaves data or running work alone.
type protectiveWait struct {
	name        string
	controllers func(*controller.Manager) error
	length      time.Duration
	inMemory    bool // a restart begins it again

	begin   func(stage) // the wait begins when it returns
	release func(stage) // ends a wait that has no time limit, after length; nil for the others
	isOver  func(stage) bool
}

// TestProtectiveWaits runs each wait through its controllers, and looks a second before and a second after its end. It also restarts the
// controllers, which forget everything, at the beginning and just before the end.
func TestProtectiveWaits(t *testing.T) {
	for _, w := range slices.Concat(volumeWaits(), nodeWaits(), workloadWaits(), otherWaits()) {
		restarts := map[string]time.Duration{"steady": 0, "early restart": time.Second, "late restart": w.length - 2*time.Second}
		for name, restartAt := range restarts {
			t.Run(w.name+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { w.check(t, restartAt) })
			})
		}
	}
}

func (w protectiveWait) check(t *testing.T, restartAt time.Duration) {
	s := stage{ControlPlane: controllertest.New(t, controllertest.DisableAdmission("DefaultTolerations")), t: t}
	stop := s.run(w.controllers)
	defer func() { stop() }()
	w.begin(s)

	left := w.length
	if restartAt > 0 {
		s.sleep(restartAt)
		stop()
		stop = s.run(w.controllers)
		if !w.inMemory {
			left -= restartAt
		}
	}

	s.sleep(left - time.Second)
	require.False(t, w.isOver(s), "it has ended early")
	if w.release != nil {
		w.release(s)
	}
	s.sleep(2 * time.Second)
	require.True(t, w.isOver(s), "it has not ended")
}

// stage is a control plane whose controllers can be restarted.
type stage struct {
	*controllertest.ControlPlane
	t *testing.T
}

func (s stage) run(controllers func(*controller.Manager) error) (stop func()) {
	m, err := controller.NewManager(s.Manager.Client(), controller.ManagerConfig{})
	require.NoError(s.t, err)
	require.NoError(s.t, controllers(m))
	ctx, cancel := context.WithCancel(s.t.Context())
	done := make(chan error, 1)
	go func() { done <- m.Run(ctx) }()
	synctest.Wait()
	return func() {
		cancel()
		require.NoError(s.t, <-done)
	}
}

func (stage) sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (s stage) apply(format string, args ...any) {
	s.Apply(fmt.Sprintf(format, args...))
	s.sleep(time.Second)
}

func (s stage) addNode(name string) {
	s.Apply(fmt.Sprintf(`{apiVersion: v1, kind: Node, metadata: {name: %s}, status: {conditions: [{type: Ready, status: "True"}]}}`, name))
}

func (s stage) addPod(spec string) {
	s.Apply("{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {nodeName: a, containers: [{name: c, image: i}], " + spec + "}}")
	synctest.Wait()
}

func (s stage) removePod(name string) {
	controllertest.Delete(s.ControlPlane, kind.Pod, "default", name, client.GracePeriod(0))
}

func (s stage) removeNode() { controllertest.Delete(s.ControlPlane, kind.Node, "", "a") }

func (s stage) setNodeReady(status corev1.ConditionStatus) {
	controllertest.MutateStatus(s.ControlPlane, kind.Node, "", "a", func(n *corev1.Node) {
		n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: status, LastHeartbeatTime: metav1.Now()}}
	})
}

func (s stage) nodeIsUnknown() bool {
	conditions := controllertest.Get(s.ControlPlane, kind.Node, "", "a").Status.Conditions
	return len(conditions) > 0 && conditions[0].Status == corev1.ConditionUnknown
}

func (s stage) activePods() []*corev1.Pod {
	return slices.DeleteFunc(slices.Clone(podsOf(s.ControlPlane)), func(p *corev1.Pod) bool { return !controller.PodActive(p) })
}

func (s stage) hasNoActivePod() bool { return len(s.activePods()) == 0 }

// startPods does the kubelet's part for the pods that have not started.
func (s stage) startPods() {
	for _, p := range s.activePods() {
		if p.Status.Phase != corev1.PodRunning {
			controllertest.MutateStatus(s.ControlPlane, kind.Pod, "default", p.Name, func(p *corev1.Pod) {
				p.Status.Phase = corev1.PodRunning
				ready := corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionTrue, LastTransitionTime: metav1.Now()}
				p.Status.Conditions = []corev1.PodCondition{ready}
			})
		}
	}
}

func isGone[T kind.Instance](t kind.Type[T]) func(stage) bool {
	return func(s stage) bool { return len(controllertest.List(s.ControlPlane, t, "")) == 0 }
}

// rollout is the wait for minReadySeconds of the first new pod, before a second old one is deleted.
func rollout(workload, spec string, controllers func(*controller.Manager) error) protectiveWait {
	const manifest = `{apiVersion: apps/v1, kind: %s, metadata: {name: a}, spec: {%s minReadySeconds: 30, selector: {matchLabels: {app: a}},
  template: {metadata: {labels: {app: a}}, spec: {containers: [{name: c, image: %s}]}}}}`
	begin := func(s stage) {
		s.addNode("a")
		s.addNode("b")
		s.apply(manifest, workload, spec, "old")
		for range 2 {
			s.startPods()
			s.sleep(time.Minute)
		}
		s.apply(manifest, workload, spec, "new")
		s.sleep(time.Minute)
		s.startPods()
	}
	isOver := func(s stage) bool {
		return !slices.ContainsFunc(s.activePods(), func(p *corev1.Pod) bool { return p.Spec.Containers[0].Image == "old" })
	}
	return protectiveWait{name: "rollout of a " + workload, controllers: controllers, length: 30 * time.Second, begin: begin, isOver: isOver}
}

func workloadWaits() []protectiveWait {
	jobs := func(m *controller.Manager) error { return job.New(m, job.Config{}) }
	deployments := func(m *controller.Manager) error {
		return errors.Join(deployment.New(m, deployment.Config{}), replicaset.New(m, replicaset.Config{}))
	}
	statefulSets := func(m *controller.Manager) error { return statefulset.New(m, statefulset.Config{}) }
	const (
		jobManifest = "{apiVersion: batch/v1, kind: Job, metadata: {name: a}, spec: {%s" + jobTemplate + "}}"
		placed      = "template: {metadata: {labels: {app: a}}, spec: {nodeName: a, restartPolicy: %s, containers: [{name: c, image: i}]}}"
	)
	hasActivePod := func(s stage) bool { return !s.hasNoActivePod() }
	stopPod := func(s stage) {
		s.startPods()
		controllertest.Delete(s.ControlPlane, kind.Pod, "default", s.activePods()[0].Name)
	}
	return []protectiveWait{
		rollout("StatefulSet", "replicas: 2,", statefulSets),
		rollout("DaemonSet", "", func(m *controller.Manager) error { return daemonset.New(m, daemonset.Config{}) }),
		rollout("Deployment", "replicas: 2, strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}},", deployments),
		{
			name: "successor of a StatefulSet's terminating pod", controllers: statefulSets, length: time.Hour,
			begin: func(s stage) {
				s.apply("{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: a}, "+
					"spec: {selector: {matchLabels: {app: a}}, "+placed+"}}", "Always")
				stopPod(s)
			},
			release: func(s stage) { s.removePod("a-0") }, isOver: hasActivePod,
		},
		{
			name: "successor of a Job's terminating pod", controllers: jobs, length: time.Hour,
			begin: func(s stage) {
				s.apply("{apiVersion: batch/v1, kind: Job, metadata: {name: a}, spec: {podReplacementPolicy: Failed, "+placed+"}}", "Never")
				stopPod(s)
			},
			release: func(s stage) {
				finish(s.ControlPlane, podsOf(s.ControlPlane)[0].Name, corev1.PodFailed, metav1.Now())
				s.sleep(10 * time.Second) // the back-off
			},
			isOver: hasActivePod,
		},
		{
			name: "deadline of a Job", controllers: jobs, length: time.Minute,
			begin: func(s stage) { s.Apply(fmt.Sprintf(jobManifest, "activeDeadlineSeconds: 60, ")) }, isOver: stage.hasNoActivePod,
		},
		{
			name: "deadline of a resumed Job", controllers: jobs, length: time.Minute,
			begin: func(s stage) {
				s.apply(jobManifest, "activeDeadlineSeconds: 60, ")
				s.apply(jobManifest, "suspend: true, ")
				s.sleep(time.Hour)
				s.Apply(fmt.Sprintf(jobManifest, "suspend: false, "))
			},
			isOver: stage.hasNoActivePod,
		},
		{
			name: "back-off of a Job", controllers: jobs, length: 10 * time.Second,
			begin: func(s stage) {
				s.apply(jobManifest, "")
				s.sleep(time.Hour)
				finish(s.ControlPlane, s.activePods()[0].Name, corev1.PodFailed, metav1.Now())
			},
			isOver: hasActivePod,
		},
		{
			name: "TTL of a Job", controllers: jobs, length: time.Minute,
			begin: func(s stage) {
				s.apply(jobManifest, "ttlSecondsAfterFinished: 60, ")
				s.sleep(time.Hour)
				finish(s.ControlPlane, s.activePods()[0].Name, corev1.PodSucceeded, metav1.Now())
			},
			isOver: func(s stage) bool {
				all := controllertest.List(s.ControlPlane, kind.Job, "default")
				return len(all) == 0 || all[0].DeletionTimestamp != nil
			},
		},
	}
}

// emptyQueue has only external metrics, which are zero.
type emptyQueue struct{ podautoscaler.Metrics }

func (emptyQueue) External(context.Context, string, autoscalingv2.MetricIdentifier) ([]resource.Quantity, error) {
	return make([]resource.Quantity, 1), nil
}

func otherWaits() []protectiveWait {
	budgets := func(m *controller.Manager) error { return disruption.New(m, disruption.Config{}) }
	return []protectiveWait{
		{
			name: "eviction that a budget counts", controllers: budgets, length: 2 * time.Minute,
			begin: func(s stage) {
				budget(s.ControlPlane, "minAvailable: 1")
				budgetedPod(s.ControlPlane, "a", "", corev1.ConditionTrue)
				budgetedPod(s.ControlPlane, "b", "", corev1.ConditionTrue)
				s.sleep(time.Hour)
				evicting := func(b *policyv1.PodDisruptionBudget) {
					b.Status.DisruptedPods = map[string]metav1.Time{"a": metav1.Now()}
				}
				controllertest.MutateStatus(s.ControlPlane, kind.PodDisruptionBudget, "default", "web", evicting)
			},
			isOver: func(s stage) bool {
				return controllertest.Get(s.ControlPlane, kind.PodDisruptionBudget, "default", "web").Status.DisruptionsAllowed > 0
			},
		},
		{
			name: "condition DisruptionTarget", controllers: budgets, length: 2 * time.Minute,
			begin: func(s stage) {
				s.addPod("")
				s.sleep(time.Hour)
				controllertest.MutateStatus(s.ControlPlane, kind.Pod, "default", "web", func(p *corev1.Pod) {
					kind.Disrupt(p, "EvictionByEvictionAPI", "", metav1.Now())
				})
			},
			isOver: func(s stage) bool { return s.activePods()[0].Status.Conditions[0].Status == corev1.ConditionFalse },
		},
		{
			name: "scale-down of an autoscaler", length: 5 * time.Minute, inMemory: true,
			controllers: func(m *controller.Manager) error {
				return podautoscaler.New(m, podautoscaler.Config{Metrics: emptyQueue{}})
			},
			begin: func(s stage) {
				s.apply("{apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: a}, spec: {replicas: 5, %s}}", appTemplate)
				s.Apply(`{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: a},
  spec: {maxReplicas: 10, scaleTargetRef: {apiVersion: apps/v1, kind: ReplicaSet, name: a},
    metrics: [{type: External, external: {metric: {name: queue}, target: {type: AverageValue, averageValue: 1}}}]}}`)
			},
			isOver: func(s stage) bool {
				return *controllertest.Get(s.ControlPlane, kind.ReplicaSet, "default", "a").Spec.Replicas < 5
			},
		},
		{
			name: "deleted ServiceCIDR", controllers: servicerange.New, length: 10 * time.Second,
			begin: func(s stage) {
				s.apply("{apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, metadata: {name: more}, spec: {cidrs: [10.9.0.0/28]}}")
				s.sleep(time.Hour)
				controllertest.Delete(s.ControlPlane, kind.ServiceCIDR, "", "more")
			},
			isOver: isGone(kind.ServiceCIDR),
		},
		{
			name: "bootstrap token", controllers: bootstraptoken.New, length: time.Hour,
			begin: func(s stage) {
				s.Apply(fmt.Sprintf(`{apiVersion: v1, kind: Secret, metadata: {name: bootstrap-token-abcdef, namespace: kube-system},
  type: bootstrap.kubernetes.io/token, stringData: {expiration: %q}}`, time.Now().Add(time.Hour).Format(time.RFC3339)))
			},
			isOver: isGone(kind.Secret),
		},
	}
}
