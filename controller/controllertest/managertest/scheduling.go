package managertest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/placement"
)

// provisionTime is how long a pod waits for a Node that fits, which the test may be about to create.
const provisionTime = 2 * time.Second

// maxAddedNodes breaks the cycle with an operator that creates a pod for each Node, if those pods fit on no Node.
const maxAddedNodes = 16

const nodeManifest = `
apiVersion: v1
kind: Node
metadata:
  name: %[1]s
  labels: {kubernetes.io/hostname: %[1]s, kubernetes.io/os: linux, kubernetes.io/arch: amd64, topology.kubernetes.io/zone: %[2]c}
status:
  capacity: {cpu: "1000", memory: 4Ti, pods: "10000"}
  addresses: [{type: InternalIP, address: 192.0.2.%[3]d}]
---`

// nodeManifests returns n Nodes in different zones.
func nodeManifests(n int) (text string) {
	for i := range n {
		name := simulatedNode
		if i > 0 {
			name = fmt.Sprint(simulatedNode, "-", i+1)
		}
		text += fmt.Sprintf(nodeManifest, name, 'a'+i, i+1)
	}
	return text
}

// completeNodes does a kubelet's part for the Nodes of the samples, and for those that are added.
func completeNodes() admission.Plugin {
	return admission.Plugin{Name: "SimulatedNodes", Mutate: func(_ context.Context, r *admission.Request) error {
		if node, ok := r.Object.(*corev1.Node); ok && r.Verb == client.Create {
			placement.Complete(node)
		}
		return nil
	}}
}

// scheduling places pods on all Nodes of the cluster. Like an autoscaler, it adds a Node for a pod that fits on none, and removes that
// Node when it is empty. It has one worker, and lists without a cache, so that each choice knows the earlier ones.
type scheduling struct {
	client client.Client
	pods   *controller.Informer[*corev1.Pod]
	added  []string // the names of Nodes
}

func addScheduling(m *controller.Manager) error {
	s := &scheduling{client: m.Client(), pods: controller.InformerFor(m, kind.Pod)}
	_, err := controller.New(m, "simulated-scheduler", s, controller.Config{Workers: 1}, controller.For(kind.Pod))
	return err
}

func (s *scheduling) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	pod, ok := s.pods.Get(key.Namespace, key.Name)
	if !ok || pod.DeletionTimestamp != nil || len(pod.Spec.SchedulingGates) > 0 {
		return controller.Result{}, s.removeEmptyNodes(ctx)
	}
	if pod.Spec.NodeName != "" {
		return controller.Result{}, s.removeEmptyNodes(ctx) // it may have replaced a pod of the same name
	}
	nodes, nodesErr := client.For(s.client, kind.Node).List(ctx)
	pods, podsErr := client.For(s.client, kind.Pod).List(ctx)
	if err := errors.Join(nodesErr, podsErr); err != nil {
		return controller.Result{}, err
	}
	if !slices.ContainsFunc(pods.Items, func(now *corev1.Pod) bool { return now.UID == pod.UID && now.Spec.NodeName == "" }) {
		return controller.Result{}, nil
	}
	cluster := placement.Cluster{Nodes: nodes.Items, Pods: pods.Items}
	node := cluster.Choose(pod)
	if node == nil {
		if wait := provisionTime - time.Since(pod.CreationTimestamp.Time); wait > 0 {
			return controller.Result{RequeueAfter: wait}, nil
		}
		if isDaemon(pod) { // its Node is gone
			return controller.Result{}, nil
		}
		var err error
		if node, err = s.provision(ctx, cluster, pod); node == nil || err != nil {
			return controller.Result{}, err
		}
	}
	return controller.Result{}, client.IgnoreNotFound(client.Bind(ctx, s.client, pod, node.Name))
}

// provision returns nil if the pod has to stay pending.
func (s *scheduling) provision(ctx context.Context, cluster placement.Cluster, pod *corev1.Pod) (*corev1.Node, error) {
	node, isNew := cluster.Provision(pod)
	if !isNew {
		return node, nil
	}
	if len(s.added) >= maxAddedNodes {
		return nil, nil
	}
	s.added = append(s.added, node.Name)
	return client.For(s.client, kind.Node).Create(ctx, node)
}

func (s *scheduling) removeEmptyNodes(ctx context.Context) error {
	if len(s.added) == 0 {
		return nil
	}
	pods, err := client.For(s.client, kind.Pod).List(ctx)
	if err != nil {
		return err
	}
	for _, name := range slices.Clone(s.added) {
		remaining := slices.DeleteFunc(slices.Clone(pods.Items), func(pod *corev1.Pod) bool { return pod.Spec.NodeName != name })
		if slices.ContainsFunc(remaining, func(pod *corev1.Pod) bool { return !isDaemon(pod) }) {
			continue
		}
		err := client.IgnoreNotFound(client.For(s.client, kind.Node).Delete(ctx, "", name))
		for _, pod := range remaining {
			err = errors.Join(err, client.IgnoreNotFound(client.For(s.client, kind.Pod).Delete(ctx, pod.Namespace, pod.Name)))
		}
		if err != nil {
			return err
		}
		s.added = slices.DeleteFunc(s.added, func(other string) bool { return other == name })
	}
	return nil
}

func isDaemon(pod *corev1.Pod) bool {
	owner := metav1.GetControllerOfNoCopy(pod)
	return owner != nil && owner.Kind == "DaemonSet"
}
