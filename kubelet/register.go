package kubelet

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// deletionWait is how long a watch may take to deliver a deletion that has already happened.
const deletionWait = 5 * time.Second

// registrar keeps the kubelet's Node registered and its status current. One goroutine uses it.
type registrar struct {
	kubelet *Kubelet
	nodes   client.Typed[*corev1.Node]
	own     client.Option // selects the kubelet's Node

	last     *corev1.Node // as last read; nil before that
	revision int64        // at which last existed
	deleted  bool         // a client deleted the Node
	labeled  bool         // the Node has been given Config.Labels

	written   *corev1.NodeStatus
	writtenAt time.Time
	ready     bool
}

// registerNode runs a registrar until ctx ends.
func (k *Kubelet) registerNode(ctx context.Context) {
	r := registrar{kubelet: k, nodes: client.For(k.client, kind.Node), own: client.Fields(fields.OneTermEqualSelector("metadata.name", k.config.NodeName))}
	delay := 200 * time.Millisecond
	for ctx.Err() == nil {
		wait := min(k.config.HeartbeatEvery, k.config.StatusInterval)
		if err := r.sync(ctx); err != nil && ctx.Err() == nil {
			k.logger.Warn("the Node is not up to date, retrying", zap.Error(err))
			wait, delay = delay, min(2*delay, 10*time.Second)
		} else {
			delay = 200 * time.Millisecond
		}
		select {
		case <-ctx.Done():
		case <-k.nodeStale:
		case <-time.After(wait):
		}
	}
}

func (r *registrar) sync(ctx context.Context) error {
	status := r.kubelet.nodeStatus(ctx)
	ctx, cancel := context.WithTimeout(ctx, 2*apiTimeout)
	defer cancel()
	page, err := r.nodes.List(ctx, r.own) // unlike a get, it returns the current revision
	if err != nil {
		return fmt.Errorf("read the Node: %w", err)
	}
	if len(page.Items) > 0 {
		r.last, r.revision, r.deleted = page.Items[0], page.Revision, false
	} else if err := r.register(ctx, status, page.Revision); err != nil || r.deleted {
		return err
	}
	if old := r.kubelet.node.Swap(r.last); old == nil || old.UID != r.last.UID {
		rungroup.Notify(r.kubelet.mirrorsStale) // they need an owner
	}
	// The status comes first and does not depend on the labels: an admission webhook for Nodes may be down, and need this node to run.
	return errors.Join(r.writeStatus(ctx, status), r.label(ctx))
}

// register creates the Node, which does not exist at revision, unless a client has deleted it.
func (r *registrar) register(ctx context.Context, status *corev1.NodeStatus, revision int64) error {
	k := r.kubelet
	if r.deleted {
		return nil
	}
	if r.last != nil && r.revision < revision {
		var err error
		if r.deleted, err = r.wasDeleted(ctx); err != nil {
			return fmt.Errorf("find out why the Node is missing: %w", err)
		}
		if r.deleted {
			k.node.Store(nil)
			k.logger.Error("the Node was deleted: restart the kubelet to register it again")
			return nil
		}
	}
	node := &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: k.config.NodeName, Labels: k.labels(), Annotations: map[string]string{controllerAttaches: "true"}},
		Spec:       corev1.NodeSpec{Taints: slices.Clone(k.config.Taints), Unschedulable: r.last != nil && r.last.Spec.Unschedulable},
		Status:     *status.DeepCopy(),
	}
	stamp(&node.Status, nil, time.Now())
	node, err := r.nodes.Create(ctx, node)
	if err != nil {
		return fmt.Errorf("register the Node: %w", err)
	}
	r.last, r.revision, r.labeled, r.written = node, revision, true, nil
	return nil
}

// wasDeleted reports whether the API server's history has a deletion of the Node since it was last seen. After a restore it has none.
func (r *registrar) wasDeleted(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w, err := r.nodes.Watch(ctx, r.own, client.FromRevision(r.revision))
	if err == nil {
		defer func() { _ = w.Close() }()
		defer time.AfterFunc(deletionWait, cancel).Stop()
	}
	for err == nil {
		var e client.Event
		if e, err = w.Next(ctx); err == nil && e.Type == client.Deleted {
			return true, nil
		}
	}
	if errors.Is(ctx.Err(), context.Canceled) || apierrors.IsResourceExpired(err) || apierrors.IsGone(err) {
		return false, nil
	}
	return false, err
}

// writeStatus writes the status if it has changed, if it is due, or if the control plane has changed the conditions: it declares them
// unknown while the kubelet is cut off, and only the kubelet can take that back.
func (r *registrar) writeStatus(ctx context.Context, status *corev1.NodeStatus) error {
	k := r.kubelet
	overwritten := slices.ContainsFunc(status.Conditions, func(own corev1.NodeCondition) bool {
		return !slices.ContainsFunc(r.last.Status.Conditions, func(c corev1.NodeCondition) bool { return c.Type == own.Type && c.Status == own.Status })
	}) || r.last.Status.DaemonEndpoints != status.DaemonEndpoints // a restored Node may have an earlier port
	if !overwritten && equality.Semantic.DeepEqual(r.written, status) && time.Since(r.writtenAt) < k.config.StatusInterval {
		return nil
	}
	node, err := k.writeNode(ctx, status)
	if err != nil {
		return fmt.Errorf("write the Node's status: %w", err)
	}
	ready := conditionOf(status) == corev1.ConditionTrue
	if !ready && (r.ready || r.written == nil) {
		k.logger.Warn("the node is not ready", zap.String("reason", status.Conditions[len(status.Conditions)-1].Message))
	}
	if ready != r.ready {
		reason := map[bool]string{true: "NodeReady", false: "NodeNotReady"}[ready]
		k.recorder.Event(node, corev1.EventTypeNormal, reason, "Node %s status is now: %s", node.Name, reason)
	}
	r.written, r.writtenAt, r.ready = status, time.Now(), ready
	return nil
}

// label gives a Node that already existed the kubelet's labels, once.
func (r *registrar) label(ctx context.Context) error {
	if r.labeled {
		return nil
	}
	_, err := r.nodes.Mutate(ctx, "", r.kubelet.config.NodeName, func(n *corev1.Node) error {
		if n.Labels == nil {
			n.Labels = map[string]string{}
		}
		delete(n.Labels, "keelson.dev/network-policy") // true only while the configuration repeats it
		maps.Copy(n.Labels, r.kubelet.labels())
		metav1.SetMetaDataAnnotation(&n.ObjectMeta, controllerAttaches, "true")
		return nil
	})
	if err != nil {
		return fmt.Errorf("label the Node: %w", err)
	}
	r.labeled = true
	return nil
}
