package managertest

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/explore"
	"github.com/keelson-dev/keelson/internal/seeded"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

const (
	simulatedNode = "node"
	jobTime       = 5 * time.Second
	crashTime     = time.Second

	// unsimulated excludes the built-in controllers whose work the simulation does, or that have none in it.
	unsimulated = "-volumebinding -volumeattachment -localvolume -nodelifecycle -podgc -resourceclaim -devicetaint"
)

// world specifies where simulated pods run.
type world struct {
	nodes  int  // the initial number of Nodes
	placed bool // pods are placed by their constraints; otherwise all run on simulatedNode

	crashing, neverReady func(*corev1.Pod) bool // see Config
}

const simulatedStorageClass = `
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: standard
  annotations: {storageclass.kubernetes.io/is-default-class: "true"}
provisioner: keelson.dev/simulated
allowVolumeExpansion: true
`

// simulation implements Config.SimulatePods. It satisfies every request, so that no field value keeps a pod from running.
type simulation struct {
	world
	client client.Client
	pods   *controller.Informer[*corev1.Pod]
}

// simulate adds the simulation to a cluster. run is nil outside an exploration.
func simulate(cfg *keelson.Config, w world, run *explore.Run) error {
	if len(cfg.Nodes) > 0 || len(cfg.Stages) > 0 {
		return errors.New("simulated pods replace the kubelets and the scheduler: leave Cluster.Nodes and Cluster.Stages empty")
	}
	s := &simulation{world: w}
	agent := controllertest.NodeAgent{NoLeases: true, Brief: w.crashing == nil && w.neverReady == nil, Behave: s.behave, Ready: s.ready}
	if run != nil {
		agent.Gone = run.MayStop
	}
	nodes := controllertest.NewNodes(agent)
	cfg.Controllers = append(slices.Clone(cfg.Controllers), s.add, nodes.Add)
	cfg.NodeLifecycle.Signs, cfg.DialNode = nodes, nodes.Dial
	cfg.APIServer = withoutClassChecks(cfg.APIServer)
	if w.placed {
		cfg.Admission = append(slices.Clone(cfg.Admission), completeNodes())
	}
	cfg.Without |= keelson.Scheduler | keelson.ServiceAccounts
	if cfg.BuiltinControllers == nil && cfg.Without&keelson.Controllers == 0 {
		// A cluster with CronJobs or autoscalers would never come to rest.
		cfg.BuiltinControllers = strings.Fields("* -cronjob -podautoscaler " + unsimulated)
	}
	return nil
}

// withoutClassChecks extends an adjustment of the API server, so that pods may name PriorityClasses and RuntimeClasses that do not exist.
func withoutClassChecks(adjust func(*apiserver.Config)) func(*apiserver.Config) {
	return func(cfg *apiserver.Config) {
		plugins := cfg.AdmissionFrom
		cfg.AdmissionFrom = func(self client.Client) []admission.Plugin {
			return slices.DeleteFunc(plugins(self), func(p admission.Plugin) bool {
				return p.Name == "Priority" || p.Name == "RuntimeClass"
			})
		}
		adjust(cfg)
	}
}

func (s *simulation) add(m *controller.Manager) error {
	s.client, s.pods = m.Client(), controller.InformerFor(m, kind.Pod)
	schedule := func(m *controller.Manager) error { return reconcileEach(m, kind.Pod, s.bindPod) }
	if s.placed {
		schedule = addScheduling
	}
	return errors.Join(
		schedule(m),
		reconcileEach(m, kind.PersistentVolumeClaim, s.bindClaim),
		reconcileEach(m, kind.Service, s.assignLoadBalancer),
	)
}

// reconcileEach adds a controller that calls f for each object of a kind that is not being deleted.
func reconcileEach[T kind.Instance](m *controller.Manager, t kind.Type[T], f func(context.Context, T) error) error {
	objects := controller.InformerFor(m, t)
	reconcile := func(ctx context.Context, key controller.Key) (controller.Result, error) {
		obj, ok := objects.Get(key.Namespace, key.Name)
		if !ok || obj.GetDeletionTimestamp() != nil {
			return controller.Result{}, nil
		}
		return controller.Result{}, client.IgnoreNotFound(f(ctx, obj))
	}
	_, err := controller.New(m, "simulated-"+t.Kind().Plural, controller.ReconcilerFunc(reconcile), controller.Config{}, controller.For(t))
	return err
}

// taskWords distinguish bare pods that are meant to exit from servers that their operator restarts itself.
var taskWords = regexp.MustCompile(`\b(\w*check|cleanup|backup|restore|migrate|migration|init|setup|job|task)\b`)

// behave lets init containers and the containers of Jobs and other tasks succeed. All others run until they are stopped.
func (s *simulation) behave(p runtimetest.Process) runtimetest.Behavior {
	namespace, name, _ := strings.Cut(p.Pod, "/")
	pod, ok := s.pods.Get(namespace, name)
	if !ok {
		return runtimetest.Behavior{}
	}
	for _, c := range pod.Spec.InitContainers {
		if c.Name == p.Container {
			return runtimetest.Behavior{Exits: c.RestartPolicy == nil || *c.RestartPolicy != corev1.ContainerRestartPolicyAlways}
		}
	}
	if s.crashes(pod) {
		return runtimetest.Behavior{Exits: true, After: crashTime, Code: 1}
	}
	owner := metav1.GetControllerOfNoCopy(pod)
	ofJob := owner != nil && owner.Kind == "Job" && owner.APIVersion == "batch/v1"
	isTask := pod.Spec.RestartPolicy != corev1.RestartPolicyAlways && taskWords.MatchString(pod.Name)
	return runtimetest.Behavior{Exits: ofJob || isTask, After: jobTime}
}

func (s *simulation) crashes(pod *corev1.Pod) bool { return s.crashing != nil && s.crashing(pod) }

func (s *simulation) ready(pod *corev1.Pod) bool {
	return !s.crashes(pod) && (s.neverReady == nil || !s.neverReady(pod))
}

func (s *simulation) bindPod(ctx context.Context, pod *corev1.Pod) error {
	if pod.Spec.NodeName != "" || len(pod.Spec.SchedulingGates) > 0 {
		return nil
	}
	return client.Bind(ctx, s.client, pod, simulatedNode)
}

func (s *simulation) bindClaim(ctx context.Context, claim *corev1.PersistentVolumeClaim) error {
	// Only a claim whose class allows it can be expanded.
	if name := claim.Spec.StorageClassName; name != nil && *name != "" && claim.Status.Phase != corev1.ClaimBound {
		class := kind.StorageClass.New()
		class.Name, class.Provisioner, class.AllowVolumeExpansion = *name, "keelson.dev/simulated", new(true)
		if _, err := client.For(s.client, kind.StorageClass).Create(ctx, class); err != nil && !apierrors.IsAlreadyExists(err) {
			return err
		}
	}
	return controller.WriteStatus(ctx, s.client, kind.PersistentVolumeClaim, claim, func(c *corev1.PersistentVolumeClaim) {
		c.Status.Phase, c.Status.AccessModes, c.Status.Capacity = corev1.ClaimBound, c.Spec.AccessModes, c.Spec.Resources.Requests
	})
}

func (s *simulation) assignLoadBalancer(ctx context.Context, service *corev1.Service) error {
	if service.Spec.Type != corev1.ServiceTypeLoadBalancer || len(service.Status.LoadBalancer.Ingress) > 0 {
		return nil
	}
	ip := fmt.Sprint("198.51.100.", 1+seeded.Number(0, service.Namespace+"/"+service.Name)%254)
	return controller.WriteStatus(ctx, s.client, kind.Service, service, func(now *corev1.Service) {
		now.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: ip}}
	})
}
