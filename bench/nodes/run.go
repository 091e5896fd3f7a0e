package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/keelson-dev/keelson/bench/internal/controlplane"
	"github.com/keelson-dev/keelson/bench/internal/measure"
)

const (
	podsOfNode       = 110
	podsOfDeployment = 100
	renewal          = 10 * time.Second // of a node's Lease, as kubelets and kwok do it
	callers          = 16               // goroutines that create objects
	patience         = 10 * time.Minute
)

// run measures clusters.
type run struct {
	nodes, pods int

	server, controllers, scheduler, kwok string // binaries; empty leaves them out
	stages                               []string

	dir         string
	progress    io.Writer
	began       time.Time
	credentials *controlplane.Credentials
}

// figures holds the measurements of one cluster.
type figures struct {
	nodes, pods time.Duration // from the creation of the first until all are ready
	used        measure.Usage
}

// cluster creates a cluster, fills it and stops it.
func (r *run) cluster(ctx context.Context, kind string) (f figures, err error) {
	dir := filepath.Join(r.dir, kind)
	p, err := controlplane.Start(ctx, controlplane.Order{Kind: kind, Dir: dir}, r.server, r.credentials)
	if err != nil {
		return f, err
	}
	defer func() { err = errors.Join(err, p.Stop(), os.RemoveAll(dir)) }()
	if kind == controlplane.Kube {
		if err := r.components(p); err != nil {
			return f, err
		}
	}
	c, err := kubernetes.NewForConfig(r.credentials.REST(p.URL))
	if err != nil {
		return f, err
	}
	account := func(ctx context.Context) (bool, error) { // without it, no pod can be created
		_, err := c.CoreV1().ServiceAccounts(metav1.NamespaceDefault).Get(ctx, "default", metav1.GetOptions{})
		return err == nil, nil
	}
	if _, err := until(ctx, account); err != nil {
		return f, fmt.Errorf("the default service account: %w%s", err, said(p))
	}
	before, err := p.Used()
	if err != nil {
		return f, fmt.Errorf("%w%s", err, said(p))
	}
	create := func(ctx context.Context, _, i int) error {
		_, err := c.CoreV1().Nodes().Create(ctx, node(i), metav1.CreateOptions{})
		return err
	}
	if f.nodes, err = fill(ctx, r.nodes, create, func(ctx context.Context) (bool, error) { return nodesReady(ctx, c, r.nodes) }); err != nil {
		return f, fmt.Errorf("%d nodes: %w%s", r.nodes, err, said(p))
	}
	create = func(ctx context.Context, _, i int) error {
		_, err := c.AppsV1().Deployments(metav1.NamespaceDefault).Create(ctx, r.deployment(i), metav1.CreateOptions{})
		return err
	}
	deployments := (r.pods + podsOfDeployment - 1) / podsOfDeployment
	if f.pods, err = fill(ctx, deployments, create, func(ctx context.Context) (bool, error) { return podsReady(ctx, c, r.pods) }); err != nil {
		return f, fmt.Errorf("%d pods: %w%s", r.pods, err, said(p))
	}
	f.used, err = p.Used()
	f.used.CPU -= before.CPU
	_, _ = fmt.Fprintf(r.progress, "%4.0fs  %s: nodes %v, pods %v, processor time %v, memory %s\n", time.Since(r.began).Seconds(), kind,
		f.nodes.Round(time.Millisecond), f.pods.Round(time.Millisecond), f.used.CPU.Round(time.Millisecond), measure.Bytes(float64(f.used.Resident)))
	return f, err
}

// components starts the components that turn kube-apiserver into a cluster.
func (r *run) components(p *controlplane.Plane) error {
	admin, err := p.Controllers(r.controllers, r.scheduler)
	if err != nil {
		return err
	}
	addr, err := controlplane.FreeAddr()
	if err != nil {
		return err
	}
	played, err := controlplane.Execute(r.kwok, filepath.Join(p.Dir, "kwok.log"), addr, "--kubeconfig="+admin, "--manage-all-nodes",
		"--server-address="+addr, fmt.Sprintf("--node-lease-duration-seconds=%d", 4*renewal/time.Second), "--config="+strings.Join(r.stages, ","))
	if err != nil {
		return err
	}
	p.Programs = append(p.Programs, played)
	return nil
}

// said returns the latest output of the Kubernetes binaries.
func said(p *controlplane.Plane) string {
	var text string
	for _, program := range p.Programs {
		text += "\n" + program.Said()
	}
	return text
}

// fill creates n objects and waits until all are ready.
func fill(ctx context.Context, n int, create func(ctx context.Context, caller, i int) error, ready func(context.Context) (bool, error)) (time.Duration, error) {
	begin := time.Now()
	if _, err := measure.Each(ctx, callers, n, create); err != nil {
		return 0, err
	}
	end, err := until(ctx, ready)
	return end.Sub(begin), err
}

// until polls until the condition is true.
func until(ctx context.Context, ready func(context.Context) (bool, error)) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		yes, err := ready(ctx)
		if err != nil || yes {
			return time.Now(), err
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return time.Time{}, ctx.Err()
		}
	}
}

func nodesReady(ctx context.Context, c kubernetes.Interface, want int) (bool, error) {
	list, err := c.CoreV1().Nodes().List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return false, err
	}
	for i := range list.Items {
		if len(list.Items[i].Spec.Taints) == 0 { // a controller has seen that it is ready
			want--
		}
	}
	return want == 0, nil
}

func podsReady(ctx context.Context, c kubernetes.Interface, want int) (bool, error) {
	list, err := c.AppsV1().Deployments(metav1.NamespaceDefault).List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return false, err
	}
	for i := range list.Items {
		want -= int(list.Items[i].Status.AvailableReplicas)
	}
	return want == 0, nil
}

func node(i int) *corev1.Node {
	offer := corev1.ResourceList{
		corev1.ResourceCPU: resource.MustParse("32"), corev1.ResourceMemory: resource.MustParse("128Gi"),
		corev1.ResourcePods: *resource.NewQuantity(podsOfNode, resource.DecimalSI),
	}
	name := fmt.Sprintf("node-%05d", i)
	return &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{corev1.LabelHostname: name, corev1.LabelTopologyZone: fmt.Sprintf("zone-%d", i%3)}},
		Status:     corev1.NodeStatus{Capacity: offer, Allocatable: offer},
	}
}

// deployment returns the ith Deployment. The last one may have fewer pods.
func (r *run) deployment(i int) *appsv1.Deployment {
	name := fmt.Sprintf("app-%03d", i)
	labels := map[string]string{"app": name}
	return &appsv1.Deployment{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec: appsv1.DeploymentSpec{
			Replicas: new(int32(min(podsOfDeployment, r.pods-i*podsOfDeployment))),
			Selector: &metav1.LabelSelector{MatchLabels: labels},
			Template: corev1.PodTemplateSpec{
				ObjectMeta: metav1.ObjectMeta{Labels: labels},
				Spec: corev1.PodSpec{Containers: []corev1.Container{{
					Name: "main", Image: "registry.example.com/" + name + ":v1",
					Resources: corev1.ResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("100m"), corev1.ResourceMemory: resource.MustParse("128Mi")}},
				}}},
			},
		},
	}
}
