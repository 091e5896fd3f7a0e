package cloud

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
)

// loadBalancers reconciles the load balancers of Services.
type loadBalancers struct {
	provider  LoadBalancers
	onlyReady bool
	client    client.Client
	services  *controller.Informer[*corev1.Service]
	nodes     *controller.Informer[*corev1.Node]
	recorder  *controller.Recorder

	mu   sync.Mutex
	made map[controller.Key]*balancer
}

func newLoadBalancers(m *controller.Manager, p LoadBalancers, cfg *Config) error {
	r := &loadBalancers{
		provider: p, onlyReady: cfg.OnlyReady, client: m.Client(), recorder: m.Recorder("service-controller"), made: map[controller.Key]*balancer{},
		services: controller.InformerFor(m, kind.Service), nodes: controller.InformerFor(m, kind.Node),
	}
	_, err := controller.New(m, "cloudloadbalancers", r,
		controller.Config{Workers: cfg.Workers, BaseDelay: 5 * time.Second, MaxDelay: 5 * time.Minute, Timeout: cfg.Timeout},
		controller.For(kind.Service, controller.Where(func(old, now *corev1.Service) bool {
			return (old != nil && concerned(old)) || (now != nil && concerned(now))
		})),
		controller.Watches(kind.Node, r.all, controller.Where(func(old, now *corev1.Node) bool {
			return old == nil || now == nil || old.Spec.ProviderID != now.Spec.ProviderID || r.serves(old) != r.serves(now)
		})))
	return err
}

// all returns the keys of the Services that have load balancers.
func (r *loadBalancers) all(*corev1.Node) []controller.Key {
	var keys []controller.Key
	for _, s := range r.services.List() {
		if wanted(s) {
			keys = append(keys, controller.KeyOf(s))
		}
	}
	return keys
}

func (r *loadBalancers) serves(n *corev1.Node) bool { return serves(n, r.onlyReady) }

// Reconcile implements controller.Reconciler for a Service.
func (r *loadBalancers) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	svc, ok := r.services.Get(key.Namespace, key.Name)
	made := r.known(key)
	isObsolete := made != nil && (!ok || svc.UID != made.service.UID || svc.Spec.LoadBalancerClass != nil)
	if isObsolete {
		if err := r.remove(ctx, made.service); err != nil { // the Service was deleted early, or has another owner now
			return r.again(ctx, made.service, "SyncLoadBalancerFailed", err)
		}
		r.note(key, nil)
		made = nil
	}
	if !ok {
		return controller.Result{}, nil
	}
	nodes := slices.DeleteFunc(r.nodes.List(), func(n *corev1.Node) bool { return !r.serves(n) })
	switch next(svc, made, nodes) {
	case removeBalancer:
		err := r.remove(ctx, svc)
		if err == nil {
			r.note(key, nil)
			err = r.release(ctx, svc)
		}
		return r.again(ctx, svc, "SyncLoadBalancerFailed", err)
	case makeBalancer:
		r.recorder.Event(svc, corev1.EventTypeNormal, "EnsuringLoadBalancer", "Ensuring load balancer")
		done, err := r.ensure(ctx, svc, nodes)
		if done {
			r.recorder.Event(svc, corev1.EventTypeNormal, "EnsuredLoadBalancer", "Ensured load balancer")
		}
		return r.again(ctx, svc, "SyncLoadBalancerFailed", err)
	case updateNodes:
		done, err := r.ensure(ctx, svc, nodes)
		if done {
			r.recorder.Event(svc, corev1.EventTypeNormal, "UpdatedLoadBalancer", "Updated load balancer with new hosts")
		}
		return r.again(ctx, svc, "UpdateLoadBalancerFailed", err)
	}
	return controller.Result{}, nil
}

// again returns when to retry after an error, if any, and records an event for a failure. The shutdown of this process is not a failure.
func (r *loadBalancers) again(ctx context.Context, svc *corev1.Service, reason string, err error) (controller.Result, error) {
	var later Later
	switch {
	case err == nil:
	case errors.As(err, &later):
		return controller.Result{RequeueAfter: max(later.After, time.Second)}, nil
	case !errors.Is(ctx.Err(), context.Canceled):
		r.recorder.Event(svc, corev1.EventTypeWarning, reason, "Error syncing load balancer: %v", err)
	}
	return controller.Result{}, err
}

// ensure adds the finalizer to the Service, and then provisions its load balancer. The load balancer is recorded immediately, in case the
// Service is deleted now. done is false if the Service has changed in the meantime, which triggers another reconcile.
func (r *loadBalancers) ensure(ctx context.Context, svc *corev1.Service, nodes []*corev1.Node) (done bool, err error) {
	if len(nodes) == 0 {
		r.recorder.Event(svc, corev1.EventTypeWarning, "UnAvailableLoadBalancer", "There are no available nodes for LoadBalancer")
	}
	services := client.For(r.client, kind.Service)
	held, err := services.Mutate(ctx, svc.Namespace, svc.Name, func(now *corev1.Service) error {
		stillWanted := now.UID == svc.UID && now.DeletionTimestamp == nil && wanted(now)
		if stillWanted && !slices.Contains(now.Finalizers, Cleanup) {
			now.Finalizers = append(now.Finalizers, Cleanup)
		}
		return nil
	})
	if err != nil {
		return false, client.IgnoreNotFound(err)
	}
	if held.UID != svc.UID || !wanted(held) || !slices.Contains(held.Finalizers, Cleanup) {
		return false, nil
	}
	key := controller.KeyOf(svc)
	r.note(key, &balancer{service: held})
	status, err := r.provider.EnsureLoadBalancer(ctx, held, nodes)
	if err != nil {
		return false, fmt.Errorf("failed to ensure load balancer: %w", err)
	}
	if status == nil {
		return false, errors.New("failed to ensure load balancer: the provider returned neither a status nor an error")
	}
	if !equality.Semantic.DeepEqual(status.Ingress, held.Status.LoadBalancer.Ingress) {
		if err := controller.WriteStatus(ctx, r.client, kind.Service, held, func(now *corev1.Service) {
			now.Status.LoadBalancer = *status.DeepCopy()
		}); err != nil {
			return false, fmt.Errorf("failed to update load balancer status: %w", err)
		}
	}
	r.note(key, &balancer{service: held, nodes: identities(nodes), complete: true})
	return true, nil
}

func (r *loadBalancers) remove(ctx context.Context, svc *corev1.Service) error {
	r.recorder.Event(svc, corev1.EventTypeNormal, "DeletingLoadBalancer", "Deleting load balancer")
	if err := r.provider.DeleteLoadBalancer(ctx, svc); err != nil && !errors.Is(err, ErrNotFound) {
		return fmt.Errorf("failed to delete load balancer: %w", err)
	}
	r.recorder.Event(svc, corev1.EventTypeNormal, "DeletedLoadBalancer", "Deleted load balancer")
	return nil
}

// release removes a Service's addresses, and then its finalizer.
func (r *loadBalancers) release(ctx context.Context, svc *corev1.Service) error {
	if len(svc.Status.LoadBalancer.Ingress) > 0 {
		if err := controller.WriteStatus(ctx, r.client, kind.Service, svc, func(now *corev1.Service) {
			now.Status.LoadBalancer = corev1.LoadBalancerStatus{}
		}); err != nil {
			return fmt.Errorf("failed to update load balancer status: %w", err)
		}
	}
	_, err := client.For(r.client, kind.Service).Mutate(ctx, svc.Namespace, svc.Name, func(now *corev1.Service) error {
		if now.UID == svc.UID {
			now.Finalizers = slices.DeleteFunc(now.Finalizers, func(f string) bool { return f == Cleanup })
		}
		return nil
	})
	return client.IgnoreNotFound(err)
}

func (r *loadBalancers) known(key controller.Key) *balancer {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.made[key]
}

func (r *loadBalancers) note(key controller.Key, b *balancer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if b == nil {
		delete(r.made, key)
		return
	}
	r.made[key] = b
}
