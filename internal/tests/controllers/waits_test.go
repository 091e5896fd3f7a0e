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
	resourcev1 "k8s.io/api/resource/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/bootstraptoken"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/daemonset"
	"github.com/keelson-dev/keelson/controller/deployment"
	"github.com/keelson-dev/keelson/controller/devicetaint"
	"github.com/keelson-dev/keelson/controller/disruption"
	"github.com/keelson-dev/keelson/controller/job"
	"github.com/keelson-dev/keelson/controller/nodelifecycle"
	"github.com/keelson-dev/keelson/controller/podautoscaler"
	"github.com/keelson-dev/keelson/controller/podgc"
	"github.com/keelson-dev/keelson/controller/replicaset"
	"github.com/keelson-dev/keelson/controller/servicerange"
	"github.com/keelson-dev/keelson/controller/statefulset"
	"github.com/keelson-dev/keelson/controller/volumeattachment"
	"github.com/keelson-dev/keelson/controller/volumebinding"
	"github.com/keelson-dev/keelson/controller/volumeprotection"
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
	s := stage{ControlPlane: controllertest.New(t), t: t}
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

// mountDisk runs the pod web on the node a, with the claim data, and does the attacher's and the kubelet's parts.
func (s stage) mountDisk() {
	s.addNode("a")
	s.apply(`{apiVersion: v1, kind: PersistentVolume, metadata: {name: disk},
  spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], csi: {driver: disks.example.com, volumeHandle: h}}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
  spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}`)
	s.addPod("volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]")
	name := controller.AttachmentName("disks.example.com", "h", "a")
	controllertest.MutateStatus(s.ControlPlane, kind.VolumeAttachment, "", name, func(a *storagev1.VolumeAttachment) {
		a.Status.Attached = true
	})
	s.setInUse(controller.AttachedName("disks.example.com", "h"))
	s.sleep(time.Hour)
}

func (s stage) setInUse(names ...corev1.UniqueVolumeName) {
	controllertest.MutateStatus(s.ControlPlane, kind.Node, "", "a", func(n *corev1.Node) { n.Status.VolumesInUse = names })
}

// forceDelete deletes an object in spite of its finalizers.
func forceDelete[T kind.Instance](s stage, t kind.Type[T], namespace, name string) {
	controllertest.Delete(s.ControlPlane, t, namespace, name)
	controllertest.Mutate(s.ControlPlane, t, namespace, name, func(obj T) { obj.SetFinalizers(nil) })
	s.sleep(time.Hour)
}

func volumeWaits() []protectiveWait {
	volumes := func(m *controller.Manager) error {
		return errors.Join(volumebinding.New(m), volumeattachment.New(m), volumeprotection.New(m))
	}
	forcedDetach := func(name string, lose func(stage)) protectiveWait {
		begin := func(s stage) {
			s.mountDisk()
			lose(s)
			s.sleep(time.Hour)
			require.False(s.t, isGone(kind.VolumeAttachment)(s), "its pod still exists")
			s.removePod("web")
		}
		return protectiveWait{
			name: name, controllers: volumes, length: 6 * time.Minute, inMemory: true, begin: begin, isOver: isGone(kind.VolumeAttachment),
		}
	}
	return []protectiveWait{
		forcedDetach("disk of a silent node", func(s stage) { s.setNodeReady(corev1.ConditionUnknown) }),
		forcedDetach("disk of a deleted node", stage.removeNode),
		forcedDetach("disk of a deleted node and claim", func(s stage) {
			forceDelete(s, kind.PersistentVolumeClaim, "default", "data")
			s.removeNode()
		}),
		forcedDetach("disk of a deleted node and volume", func(s stage) {
			forceDelete(s, kind.PersistentVolume, "", "disk")
			s.removeNode()
		}),
		{
			name: "disk that another node waits for", controllers: volumes, length: 6 * time.Minute, inMemory: true,
			begin: func(s stage) {
				s.mountDisk()
				s.addNode("b")
				s.removeNode()
				s.apply(`{apiVersion: v1, kind: Pod, metadata: {name: next},
  spec: {nodeName: b, containers: [{name: c, image: i}], volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]}}`)
				s.removePod("web")
			},
			isOver: func(s stage) bool {
				name := controller.AttachmentName("disks.example.com", "h", "b")
				return controllertest.Exists(s.ControlPlane, kind.VolumeAttachment, "", name)
			},
		},
		{
			name: "disk that a ready node has mounted", controllers: volumes, length: time.Hour,
			begin: func(s stage) {
				s.mountDisk()
				s.removePod("web")
			},
			release: func(s stage) { s.setInUse() }, isOver: isGone(kind.VolumeAttachment),
		},
		{
			name: "claim of a terminating pod", controllers: volumes, length: time.Hour,
			begin: func(s stage) {
				s.mountDisk()
				controllertest.Delete(s.ControlPlane, kind.PersistentVolumeClaim, "default", "data")
				controllertest.Delete(s.ControlPlane, kind.Pod, "default", "web")
				s.removeNode()
			},
			release: func(s stage) { s.removePod("web") }, isOver: isGone(kind.PersistentVolumeClaim),
		},
		{
			name: "volume of a claim", controllers: volumes, length: time.Hour,
			begin: func(s stage) {
				s.mountDisk()
				s.removePod("web")
				controllertest.Delete(s.ControlPlane, kind.PersistentVolume, "", "disk")
			},
			release: func(s stage) { controllertest.Delete(s.ControlPlane, kind.PersistentVolumeClaim, "default", "data") },
			isOver:  isGone(kind.PersistentVolume),
		},
	}
}

// healthyNode keeps the node b alive, so that the control plane does not seem cut off.
type healthyNode struct{}

func (healthyNode) LastSign(node string) time.Time {
	if node == "b" {
		return time.Now()
	}
	return time.Time{}
}

func nodeWaits() []protectiveWait {
	lifecycle := func(m *controller.Manager) error {
		return nodelifecycle.New(m, nodelifecycle.Config{Signs: healthyNode{}})
	}
	const toleration = "tolerations: [{operator: Exists, effect: NoExecute, tolerationSeconds: 300}]"
	return []protectiveWait{
		{
			name: "silent node", controllers: lifecycle, length: 40 * time.Second, inMemory: true,
			begin: func(s stage) { s.addNode("a") }, isOver: stage.nodeIsUnknown,
		},
		{
			name: "node that has never reported", controllers: lifecycle, length: time.Minute, inMemory: true,
			begin: func(s stage) { s.Apply("{apiVersion: v1, kind: Node, metadata: {name: a}}") }, isOver: stage.nodeIsUnknown,
		},
		{
			name: "toleration of an unreachable node", controllers: lifecycle, length: 5 * time.Minute,
			begin: func(s stage) {
				s.addNode("b")
				s.addNode("a")
				s.addPod(toleration)
				s.sleep(40 * time.Second)
			},
			isOver: stage.hasNoActivePod,
		},
		{
			name: "toleration of a pod that is younger than the taint", controllers: lifecycle, length: 5 * time.Minute,
			begin: func(s stage) {
				s.addNode("b")
				s.addNode("a")
				s.sleep(10 * time.Minute)
				s.addPod(toleration)
			},
			isOver: stage.hasNoActivePod,
		},
		{
			name: "pod while no node is ready", controllers: lifecycle, length: 10 * time.Minute,
			begin: func(s stage) {
				s.addNode("a")
				s.addPod("tolerations: []")
			},
			release: func(s stage) {
				s.addNode("b")
				s.sleep(30 * time.Second)
				require.False(s.t, s.hasNoActivePod(), "the other nodes get time to report")
				s.sleep(10 * time.Second)
			},
			isOver: stage.hasNoActivePod,
		},
		{
			name: "pod of a deleted node", length: 40 * time.Second, inMemory: true,
			controllers: func(m *controller.Manager) error { return podgc.New(m, podgc.Config{}) },
			begin: func(s stage) {
				s.addNode("a")
				s.addPod("")
				s.sleep(time.Hour)
				s.removeNode()
			},
			isOver: stage.hasNoActivePod,
		},
		{
			name: "toleration of a device's taint", controllers: devicetaint.New, length: time.Minute,
			begin: func(s stage) {
				s.Apply(deviceManifest)
				device := resourcev1.DeviceRequestAllocationResult{Request: "r", Driver: "gpu.example.com", Pool: "p", Device: "gpu-0"}
				device.Tolerations = []resourcev1.DeviceToleration{{Operator: "Exists", TolerationSeconds: new(int64(60))}}
				user := resourcev1.ResourceClaimConsumerReference{Resource: "pods", Name: "web", UID: s.activePods()[0].UID}
				controllertest.MutateStatus(s.ControlPlane, kind.ResourceClaim, "default", "data", func(c *resourcev1.ResourceClaim) {
					c.Status.ReservedFor, c.Status.Allocation = append(c.Status.ReservedFor, user), &resourcev1.AllocationResult{}
					c.Status.Allocation.Devices.Results = []resourcev1.DeviceRequestAllocationResult{device}
				})
				s.sleep(time.Hour)
				s.Apply(`{apiVersion: resource.k8s.io/v1, kind: DeviceTaintRule, metadata: {name: r},
  spec: {deviceSelector: {}, taint: {key: broken, effect: NoExecute}}}`)
			},
			isOver: stage.hasNoActivePod,
		},
	}
}

// TestANodeThatTheHandlerHasNotSeenIsNotSilent reconciles a node that has registered again, before the informer has called its handlers.
func TestANodeThatTheHandlerHasNotSeenIsNotSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := stage{ControlPlane: controllertest.New(t), t: t}
		hasBeenDeleted := false
		controller.InformerFor(s.Manager, kind.Node).OnChange(func(old, now *corev1.Node) {
			if hasBeenDeleted && old == nil {
				time.Sleep(10 * time.Second)
			}
			hasBeenDeleted = hasBeenDeleted || now == nil
		})
		require.NoError(t, nodelifecycle.New(s.Manager, nodelifecycle.Config{Workers: 1}))
		s.Start()
		s.addNode("a")
		s.Idle()

		s.Faults.Inject(controllertest.Fault{Verb: client.Update, Kind: kind.Node.Kind(), Count: 1, Delay: 3 * time.Second})
		s.apply("{apiVersion: v1, kind: Node, metadata: {name: occupies-the-worker}}")
		s.removeNode()
		s.sleep(time.Second)
		s.addNode("a")
		s.sleep(20 * time.Second)
		require.False(t, s.nodeIsUnknown())
	})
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
