package main

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// subject is a kind of object that is created in large numbers.
type subject struct {
	name    string
	pods    bool // it needs nodes
	prepare func(ctx context.Context, c client.Client) error
	create  func(ctx context.Context, c client.Client, i int) error
	done    func(ctx context.Context, c client.Client) *counter // counts the objects in their desired state
}

func names() (all []string) {
	for _, s := range subjects() {
		all = append(all, s.name)
	}
	return all
}

func subjects() []subject {
	return []subject{
		{name: "ConfigMap", create: making(kind.ConfigMap, func(i int) *corev1.ConfigMap {
			return &corev1.ConfigMap{ObjectMeta: named(i), Data: map[string]string{"colour": "blue"}}
		}), done: counting(kind.ConfigMap, func(cm *corev1.ConfigMap) bool { return cm.Data["colour"] != "" })},
		{name: "Namespace", create: making(kind.Namespace, func(i int) *corev1.Namespace {
			return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: named(i).Name}}
		}), done: counting(kind.ServiceAccount, func(a *corev1.ServiceAccount) bool { return a.Namespace[0] == 'x' })},
		{name: "Service", create: making(kind.Service, func(i int) *corev1.Service {
			return &corev1.Service{ObjectMeta: named(i), Spec: corev1.ServiceSpec{Selector: labels(i), Ports: []corev1.ServicePort{{Port: 80}}}}
		}), done: counting(kind.EndpointSlice, func(s *discoveryv1.EndpointSlice) bool { return s.Labels[discoveryv1.LabelServiceName] != "kubernetes" })},
		{name: "Deployment", pods: true, create: making(kind.Deployment, func(i int) *appsv1.Deployment {
			return &appsv1.Deployment{ObjectMeta: named(i), Spec: appsv1.DeploymentSpec{
				Replicas: new(int32(2)), Selector: &metav1.LabelSelector{MatchLabels: labels(i)},
				Template: corev1.PodTemplateSpec{ObjectMeta: metav1.ObjectMeta{Labels: labels(i)}, Spec: container()},
			}}
		}), done: counting(kind.Deployment, func(d *appsv1.Deployment) bool { return d.Status.AvailableReplicas == 2 })},
		{name: "Job", pods: true, create: making(kind.Job, func(i int) *batchv1.Job {
			spec := container("sh", "-c", "exit 0")
			spec.RestartPolicy = corev1.RestartPolicyNever
			return &batchv1.Job{ObjectMeta: named(i), Spec: batchv1.JobSpec{Template: corev1.PodTemplateSpec{Spec: spec}}}
		}), done: counting(kind.Job, func(j *batchv1.Job) bool { return controller.JobEnded(&j.Status) != nil })},
		{name: "Pod behind a quota", pods: true, prepare: func(ctx context.Context, c client.Client) error {
			_, err := client.For(c, kind.ResourceQuota).Create(ctx, &corev1.ResourceQuota{
				ObjectMeta: metav1.ObjectMeta{Name: "pods", Namespace: metav1.NamespaceDefault},
				Spec:       corev1.ResourceQuotaSpec{Hard: corev1.ResourceList{corev1.ResourcePods: resource.MustParse("1000000")}},
			})
			if err != nil {
				return err
			}
			// A quota rejects pods until its usage has been counted.
			counted := counting(kind.ResourceQuota, func(q *corev1.ResourceQuota) bool { return len(q.Status.Hard) > 0 })
			return counted(ctx, c).wait(ctx, 1)
		}, create: making(kind.Pod, func(i int) *corev1.Pod {
			return &corev1.Pod{ObjectMeta: named(i), Spec: container()}
		}), done: counting(kind.Pod, func(p *corev1.Pod) bool {
			_, ready := controller.PodReady(p)
			return ready
		})},
	}
}

func named(i int) metav1.ObjectMeta {
	return metav1.ObjectMeta{Name: fmt.Sprintf("x%d", i), Namespace: metav1.NamespaceDefault}
}

func labels(i int) map[string]string { return map[string]string{"app": named(i).Name} }

func container(command ...string) corev1.PodSpec {
	return corev1.PodSpec{Containers: []corev1.Container{{Name: "c", Image: "i", Command: command}}}
}

func making[T kind.Instance](t kind.Type[T], object func(i int) T) func(context.Context, client.Client, int) error {
	return func(ctx context.Context, c client.Client, i int) error {
		_, err := client.For(c, t).Create(ctx, object(i))
		return err
	}
}

// counter counts the objects that are in their desired state.
type counter struct{ n atomic.Int64 }

// counting watches a kind until ctx is canceled. Each change costs the same, however many objects there are.
func counting[T kind.Instance](t kind.Type[T], done func(T) bool) func(context.Context, client.Client) *counter {
	return func(ctx context.Context, c client.Client) *counter {
		out := &counter{}
		seen := map[controller.Key]bool{}
		all := controller.NewInformer(c, t, controller.InformerConfig{})
		all.OnChange(func(_, now T) {
			if any(now) == any(*new(T)) || !done(now) || seen[controller.KeyOf(now)] {
				return
			}
			seen[controller.KeyOf(now)] = true
			out.n.Add(1)
		})
		go func() { _ = all.Run(ctx) }() // it returns only when ctx is canceled
		return out
	}
}

func (c *counter) wait(ctx context.Context, n int) error {
	for c.n.Load() < int64(n) {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(5 * time.Millisecond):
		}
	}
	return nil
}
