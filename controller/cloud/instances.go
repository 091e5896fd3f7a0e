package cloud

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/elapsed"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
)

const (
	askUnready = 5 * time.Second // the polling interval for a node that is not ready
	askReady   = 5 * time.Minute // the polling interval for a ready node, to update its addresses
)

// instances keeps nodes in sync with their instances.
type instances struct {
	provider  Instances
	cloud     string
	client    client.Client
	nodes     *controller.Informer[*corev1.Node]
	recorder  *controller.Recorder // for the initialization of nodes
	lifecycle *controller.Recorder // for the deletion of nodes
	log       *zap.Logger
}

func newInstances(m *controller.Manager, p Instances, cfg *Config) error {
	r := &instances{
		provider: p, cloud: cfg.Provider.Name(), client: m.Client(), nodes: controller.InformerFor(m, kind.Node),
		recorder: m.Recorder("cloud-node-controller"), lifecycle: m.Recorder("cloud-node-lifecycle-controller"), log: m.Logger().Named("cloud"),
	}
	_, err := controller.New(m, "cloudinstances", r, controller.Config{Workers: cfg.Workers, BaseDelay: time.Second, MaxDelay: time.Minute, Timeout: cfg.Timeout},
		controller.For(kind.Node, controller.Where(func(old, now *corev1.Node) bool { // kubelets update the status constantly
			return now != nil && (old == nil || old.UID != now.UID || controller.NodeReady(old) != controller.NodeReady(now) ||
				!equality.Semantic.DeepEqual(old.Spec.Taints, now.Spec.Taints) || !slices.Equal(old.Status.Addresses, now.Status.Addresses))
		})))
	return err
}

// Reconcile implements controller.Reconciler for a node.
func (r *instances) Reconcile(ctx context.Context, key controller.Key) (controller.Result, error) {
	node, ok := r.nodes.Get("", key.Name)
	if !ok || node.DeletionTimestamp != nil {
		return controller.Result{}, nil
	}
	again := controller.Result{RequeueAfter: askReady}
	if !controller.NodeReady(node) || taint(node, Leaving) != nil {
		again.RequeueAfter = askUnready
	}
	machine, err := r.provider.Instance(ctx, node)
	switch {
	case errors.Is(err, ErrNotFound):
		if gone(node, elapsed.Now(ctx)) {
			return again, r.remove(ctx, node)
		}
		if taint(node, Uninitialized) == nil {
			return again, nil
		}
		if elapsed.Now(ctx).Since(node.CreationTimestamp.Time) < news {
			return controller.Result{RequeueAfter: askUnready}, nil
		}
		r.recorder.Event(node, corev1.EventTypeWarning, "InstanceNotFound", "Cloud provider %s has no instance for this node", r.cloud)
		return controller.Result{RequeueAfter: news}, nil
	case err != nil:
		return controller.Result{}, fmt.Errorf("cloud provider %s: get the instance of node %s: %w", r.cloud, node.Name, err)
	case machine == nil:
		return again, nil
	}
	return again, r.write(ctx, node, machine)
}

// write updates the node from its instance.
func (r *instances) write(ctx context.Context, node *corev1.Node, machine *Instance) error {
	if node.Spec.ProviderID == "" && machine.ProviderID == "" && taint(node, Uninitialized) != nil {
		return fmt.Errorf("cloud provider %s returned no ProviderID for node %s: it is required to identify the instance", r.cloud,
			node.Name)
	}
	addresses, err := addressesOf(node, machine)
	if err != nil {
		return fmt.Errorf("node %s: %w", node.Name, err)
	}
	nodes := client.For(r.client, kind.Node)
	if !slices.Equal(addresses, node.Status.Addresses) {
		_, err := nodes.MutateStatus(ctx, "", node.Name, func(now *corev1.Node) error {
			if now.UID == node.UID {
				now.Status.Addresses = addresses
			}
			return nil
		})
		if err != nil {
			return client.IgnoreNotFound(err)
		}
	}
	want := node.DeepCopy()
	if describe(want, machine); equality.Semantic.DeepEqual(want, node) {
		return nil
	}
	if _, err = nodes.Mutate(ctx, "", node.Name, func(now *corev1.Node) error {
		if now.UID == node.UID {
			describe(now, machine)
		}
		return nil
	}); err != nil {
		return client.IgnoreNotFound(err)
	}
	if taint(node, Uninitialized) != nil {
		r.recorder.Event(node, corev1.EventTypeNormal, "Synced", "The node is known to the cloud %s as %s", r.cloud, want.Spec.ProviderID)
	}
	return nil
}

// remove deletes the node of an instance that no longer exists. That cannot be undone, so it first confirms with the API server that it is
// still the same node.
func (r *instances) remove(ctx context.Context, node *corev1.Node) error {
	nodes := client.For(r.client, kind.Node)
	now, err := nodes.Get(ctx, "", node.Name)
	if err != nil || now.UID != node.UID || !gone(now, elapsed.Now(ctx)) {
		return client.IgnoreNotFound(err)
	}
	r.log.Info("deleting a node whose instance no longer exists", zap.String("node", node.Name),
		zap.String("providerID", node.Spec.ProviderID), logctx.Field(ctx))
	r.lifecycle.Event(node, corev1.EventTypeNormal, "DeletingNode", "Deleting node %s because its machine does not exist in the cloud %s any more", node.Name, r.cloud)
	if err := client.IgnoreNotFound(nodes.Delete(ctx, "", node.Name, client.IfUID(node.UID))); err != nil {
		r.lifecycle.Event(node, corev1.EventTypeWarning, "DeletingNodeFailed", "Deleting node %s failed: %v", node.Name, err)
		return err
	}
	return nil
}
