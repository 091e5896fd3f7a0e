package main

import (
	"context"
	"fmt"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/keelson-dev/keelson/bench/internal/measure"
)

const (
	namespace     = "bench" // of the pending pods
	heldNamespace = "held"  // of the pods that are bound from the start
	important     = "important"
	callers       = 64 // goroutines that create and delete objects
)

// prepare creates the objects that pods need to be admitted: namespaces with the default service account, which a controller would create,
// and a priority class.
func prepare(ctx context.Context, c kubernetes.Interface) error {
	for _, name := range []string{namespace, heldNamespace} {
		if _, err := c.CoreV1().Namespaces().Create(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name}}, metav1.CreateOptions{}); err != nil {
			return err
		}
		account := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: "default"}}
		if _, err := c.CoreV1().ServiceAccounts(name).Create(ctx, account, metav1.CreateOptions{}); err != nil && !apierrors.IsAlreadyExists(err) {
			return err
		}
	}
	class := &schedulingv1.PriorityClass{ObjectMeta: metav1.ObjectMeta{Name: important}, Value: 1000}
	_, err := c.SchedulingV1().PriorityClasses().Create(ctx, class, metav1.CreateOptions{})
	return err
}

func nodeName(i int) string { return fmt.Sprintf("node-%05d", i) }

// createNodes creates n nodes as their agents and the node controller would.
func createNodes(ctx context.Context, c kubernetes.Interface, n int) error {
	_, err := measure.Each(ctx, callers, n, func(ctx context.Context, _, i int) error {
		node, err := c.CoreV1().Nodes().Create(ctx, newNode(i), metav1.CreateOptions{})
		if err != nil {
			return err
		}
		if node.Spec.Taints != nil { // a node is not ready until a controller has seen that it is
			node.Spec.Taints = nil
			if _, err := c.CoreV1().Nodes().Update(ctx, node, metav1.UpdateOptions{}); err != nil {
				return err
			}
		}
		now := metav1.NowMicro()
		_, err = c.CoordinationV1().Leases(corev1.NamespaceNodeLease).Create(ctx, &coordinationv1.Lease{
			ObjectMeta: metav1.ObjectMeta{Name: node.Name},
			Spec:       coordinationv1.LeaseSpec{HolderIdentity: &node.Name, LeaseDurationSeconds: new(int32(40)), RenewTime: &now},
		}, metav1.CreateOptions{})
		return err
	})
	return err
}

func newNode(i int) *corev1.Node {
	now := metav1.Now()
	offer := corev1.ResourceList{
		corev1.ResourceCPU: resource.MustParse(wholeNode), corev1.ResourceMemory: resource.MustParse("128Gi"),
		corev1.ResourceEphemeralStorage: resource.MustParse("500Gi"), corev1.ResourcePods: resource.MustParse("110"),
	}
	node := &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: nodeName(i), Labels: map[string]string{
			corev1.LabelHostname: nodeName(i), corev1.LabelTopologyZone: fmt.Sprintf("zone-%d", i%3), corev1.LabelTopologyRegion: "region",
			corev1.LabelOSStable: "linux", corev1.LabelArchStable: "amd64", corev1.LabelInstanceTypeStable: "standard-32",
		}},
		Status: corev1.NodeStatus{
			Capacity: offer, Allocatable: offer,
			Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: fmt.Sprintf("10.0.%d.%d", i>>8, i&255)}, {Type: corev1.NodeHostName, Address: nodeName(i)}},
			NodeInfo:  corev1.NodeSystemInfo{KubeletVersion: "v1.34.3", OperatingSystem: "linux", Architecture: "amd64", ContainerRuntimeVersion: "containerd://2.1.4"},
		},
	}
	for _, t := range []corev1.NodeConditionType{corev1.NodeMemoryPressure, corev1.NodeDiskPressure, corev1.NodePIDPressure, corev1.NodeReady} {
		status := corev1.ConditionFalse
		if t == corev1.NodeReady {
			status = corev1.ConditionTrue
		}
		node.Status.Conditions = append(node.Status.Conditions, corev1.NodeCondition{Type: t, Status: status, LastHeartbeatTime: now, LastTransitionTime: now})
	}
	return node
}

// wholeNode is the CPUs of a node. Both preempting and preempted pods request all of them.
const wholeNode = "32"

func newPod(in, name, app, cpu string) *corev1.Pod {
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: in, Name: name, Labels: map[string]string{"app": app}},
		Spec: corev1.PodSpec{
			AutomountServiceAccountToken: new(false),
			Containers: []corev1.Container{{
				Name: "main", Image: "registry.example.com/shop/" + app + ":v1.3", Args: []string{"--listen=:8080"},
				Ports:     []corev1.ContainerPort{{Name: "http", ContainerPort: 8080}},
				Resources: corev1.ResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse(cpu), corev1.ResourceMemory: resource.MustParse("256Mi")}},
			}},
		},
	}
}

// preempting changes a pod so that it fits only if it preempts another.
func preempting(p *corev1.Pod) {
	p.Spec.PriorityClassName = important
	p.Spec.Containers[0].Resources.Requests[corev1.ResourceCPU] = resource.MustParse(wholeNode)
}

// waiting returns the ith pod of a round.
func (r *row) waiting(round, i int) *corev1.Pod {
	app := 0
	if r.app > 0 {
		app = i / r.app
	}
	p := newPod(namespace, podName(round, i), fmt.Sprintf("%s-%d", r.name, app), "100m")
	if r.shape != nil {
		r.shape(p)
	}
	return p
}

func podName(round, i int) string { return fmt.Sprintf("pod-%d-%06d", round, i) }

func createPods(ctx context.Context, c kubernetes.Interface, n int, pod func(i int) *corev1.Pod) error {
	_, err := measure.Each(ctx, callers, n, func(ctx context.Context, _, i int) error {
		p := pod(i)
		_, err := c.CoreV1().Pods(p.Namespace).Create(ctx, p, metav1.CreateOptions{})
		return err
	})
	return err
}

// hold creates n pods that are already bound, each with the given CPU request.
func hold(ctx context.Context, c kubernetes.Interface, nodes, n int, cpu string) error {
	return createPods(ctx, c, n, func(i int) *corev1.Pod {
		p := newPod(heldNamespace, podName(0, i), fmt.Sprintf("held-%d", i/100), cpu)
		p.Spec.NodeName = nodeName(i % nodes)
		p.Spec.TerminationGracePeriodSeconds = new(int64(0)) // there is no agent to terminate it
		return p
	})
}

func deletePods(ctx context.Context, c kubernetes.Interface, round, n int) error {
	_, err := measure.Each(ctx, callers, n, func(ctx context.Context, _, i int) error {
		return c.CoreV1().Pods(namespace).Delete(ctx, podName(round, i), metav1.DeleteOptions{GracePeriodSeconds: new(int64(0))})
	})
	return err
}
