package cloud

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"go.uber.org/zap"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/elapsed"
	"github.com/keelson-dev/keelson/controller/internal/podset"
	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
)

const (
	byWaiting = "unplaced" // an index of pods with one value

	expendable = -10 // Pods of a lower priority only use spare capacity. Source: cluster-autoscaler, expendable-pods-priority-cutoff

	firstPause, longestPause = 5 * time.Minute, 30 * time.Minute // the backoff of a group that failed to scale up
)

// nodeGroups scales node groups up and down. A single worker reconciles all groups together, so its key names no object.
type nodeGroups struct {
	provider  NodeGroups
	scheduler Scheduler
	cfg       Scaling
	client    client.Client
	nodes     *controller.Informer[*corev1.Node]
	pods      *controller.Informer[*corev1.Pod]
	placed    podset.Placed
	daemons   *controller.Informer[*appsv1.DaemonSet]
	budgets   *controller.Informer[*policyv1.PodDisruptionBudget]
	volumes   *controller.Informer[*corev1.PersistentVolume]
	recorder  *controller.Recorder
	log       *zap.Logger

	// The worker owns the following fields. A restart resets them, which delays the removal of nodes a little.
	idle          map[string]time.Time    // when each node became idle
	missing       map[machine]time.Time   // when each machine was first missed
	pauses        map[string]pause        // groups that failed to scale up
	seen          map[string]example      // by group
	told          map[types.UID]string    // why a pod triggers no scale-up
	unused        map[string]bool         // by provider ID: it appeared while this worker ran and has never been a node; nil at first
	blocked       map[blockedBy]time.Time // the time of the last event about a volume that keeps a machine
	grown, failed time.Time               // the last scale-up, and the last failure to drain a node
}

type pause struct {
	until time.Time
	next  time.Duration
}

func newNodeGroups(m *controller.Manager, p NodeGroups, cfg *Config) error {
	r := &nodeGroups{
		provider: p, scheduler: cfg.Scheduler, cfg: cfg.Scaling, client: m.Client(), recorder: m.Recorder("cluster-autoscaler"), log: m.Logger().Named("nodegroups"),
		nodes: controller.InformerFor(m, kind.Node), pods: controller.InformerFor(m, kind.Pod),
		daemons: controller.InformerFor(m, kind.DaemonSet), budgets: controller.InformerFor(m, kind.PodDisruptionBudget),
		volumes: controller.InformerFor(m, kind.PersistentVolume),
		idle:    map[string]time.Time{}, missing: map[machine]time.Time{}, pauses: map[string]pause{}, seen: map[string]example{}, told: map[types.UID]string{},
	}
	var err error
	if r.placed, err = podset.PlacedIn(r.pods); err != nil {
		return err
	}
	if err := r.pods.AddIndex(byWaiting, func(p *corev1.Pod) []string {
		if !unplaced(p) {
			return nil
		}
		return []string{""}
	}); err != nil {
		return err
	}
	all := controller.Key{Name: "nodegroups"}
	c, err := controller.New(m, "cloudnodegroups", r, controller.Config{BaseDelay: time.Second, MaxDelay: time.Minute, Timeout: cfg.Timeout},
		controller.Watches(kind.Pod, func(*corev1.Pod) []controller.Key { return []controller.Key{all} }, controller.Where(func(old, now *corev1.Pod) bool {
			return now != nil && unplaced(now) && (old == nil || !unplaced(old))
		})))
	if err == nil {
		c.Enqueue(all)
	}
	return err
}

// unplaced reports whether a pod is unschedulable and justifies a scale-up.
func unplaced(p *corev1.Pod) bool {
	needsNoNode := p.Spec.NodeName != "" || p.DeletionTimestamp != nil || p.Status.NominatedNodeName != "" || bound(p)
	isExpendable := p.Spec.Priority != nil && *p.Spec.Priority < expendable
	if needsNoNode || isExpendable {
		return false
	}
	return slices.ContainsFunc(p.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodScheduled && c.Status == corev1.ConditionFalse && c.Reason == corev1.PodReasonUnschedulable
	})
}

// Reconcile implements controller.Reconciler for all groups.
func (r *nodeGroups) Reconcile(ctx context.Context, _ controller.Key) (controller.Result, error) {
	groups, err := r.provider.ListNodeGroups(ctx)
	if err == nil {
		err = checkGroups(groups)
	}
	if err != nil {
		return controller.Result{}, fmt.Errorf("node groups: %w", err)
	}
	// In this order, a concurrent arrival or binding may count twice as capacity, but never twice as demand. The next scan corrects it.
	v := r.look(groups, elapsed.Now(ctx))
	r.keepVolumes(v, time.Now())
	sim, err := r.scheduler.Simulate(ctx)
	if err != nil {
		return controller.Result{}, fmt.Errorf("node groups: %w", err)
	}
	errs := []error{r.giveUp(ctx, v)}
	for _, o := range v.offers {
		r.describe(sim, o)
		for i := range v.starting[o.Name] {
			if o.node != nil {
				n := o.another(o.Size - 1 - i)
				sim = sim.With(n, daemonsOn(n, o.daemons)...)
			}
		}
	}
	pending := r.pending()
	plan := grow(sim, pending, v.offers, v.room)
	errs = append(errs, r.grow(ctx, plan, pending), r.drain(ctx, v))
	errs = append(errs, r.shrink(ctx, plan.after, v))
	return controller.Result{RequeueAfter: r.cfg.Every}, errors.Join(errs...)
}

func checkGroups(groups []NodeGroup) error {
	names := map[string]bool{}
	for _, g := range groups {
		switch {
		case g.Name == "" || names[g.Name]:
			return fmt.Errorf("the cloud lists a group with the name %q: want one for each, and each once", g.Name)
		case g.Min < 0 || g.Max < g.Min || g.Size < 0:
			return fmt.Errorf("the cloud lists group %s with Min %d, Max %d, Size %d: want 0 or more, and a Max of at least Min", g.Name, g.Min, g.Max, g.Size)
		}
		names[g.Name] = true
	}
	return nil
}

// pending returns the pods that wait for a node, the largest first, so that small pods fill the gaps.
func (r *nodeGroups) pending() []*corev1.Pod {
	pods := r.pods.ByIndex(byWaiting, "")
	size := make(map[*corev1.Pod]float64, len(pods))
	one := corev1.ResourceList{corev1.ResourceCPU: *quantity(1), corev1.ResourceMemory: *quantity(4 << 30)} // a typical ratio
	for _, p := range pods {
		size[p] = use([]*corev1.Pod{p}, one, 1)
	}
	slices.SortStableFunc(pods, func(a, b *corev1.Pod) int { return cmp.Compare(size[b], size[a]) })
	return pods
}

// grow requests instances, and records events for the pods.
func (r *nodeGroups) grow(ctx context.Context, plan growthPlan, pending []*corev1.Pod) error {
	var errs []error
	for _, g := range plan.growths {
		o := g.group
		size := o.Size + g.by
		r.log.Info("grow a group of nodes", zap.String("group", o.Name), zap.Int("from", o.Size), zap.Int("to", size),
			zap.Int("pods", len(g.pods)), logctx.Field(ctx))
		if err := r.provider.ResizeNodeGroup(ctx, o.Name, size); err != nil {
			r.pause(o.Name)
			for _, p := range g.pods {
				r.recorder.Event(p, corev1.EventTypeWarning, "FailedToScaleUpGroup", "Group %s did not grow from %d to %d nodes: %v", o.Name, o.Size, size, err)
			}
			errs = append(errs, fmt.Errorf("grow group %s to %d nodes: %w", o.Name, size, err))
			continue
		}
		r.grown = time.Now()
		for _, p := range g.pods {
			r.recorder.Event(p, corev1.EventTypeNormal, "TriggeredScaleUp", "Group %s grows from %d to %d nodes (at most %d)", o.Name, o.Size, size, o.Max)
		}
	}
	told := make(map[types.UID]string, len(plan.waiting))
	for _, p := range pending {
		why, ok := plan.waiting[p.UID]
		if !ok {
			continue
		}
		if told[p.UID] = why; r.told[p.UID] != why {
			r.recorder.Event(p, corev1.EventTypeNormal, "NotTriggerScaleUp", "No group of nodes grows for the pod: %s", why)
		}
	}
	r.told = told
	return errors.Join(errs...)
}

// pause backs off the scale-up of a group, for longer each time.
func (r *nodeGroups) pause(group string) {
	p := r.pauses[group]
	p.next = min(max(firstPause, p.next), longestPause)
	r.pauses[group] = pause{time.Now().Add(p.next), 2 * p.next}
}

// shrink chooses the nodes to remove, and taints them.
func (r *nodeGroups) shrink(ctx context.Context, sim Simulation, v *view) error {
	now := time.Now()
	budgets := budgetsOf(r.budgets.List())
	found := idle(sim, v.candidates, budgets, r.cfg.Utilization, func(node string) bool { return v.settled[node] })
	since := make(map[string]time.Time, len(found))
	for _, c := range found {
		if c.since.IsZero() {
			c.since = now
		}
		since[c.node.Name] = c.since
	}
	r.idle = since
	if !calm(r.grown, r.failed, now, &r.cfg) {
		return nil
	}
	var errs []error
	for _, c := range leave(found, v.leaving, r.cfg.IdleFor, now) {
		r.log.Info("remove an idle node", zap.String("node", c.node.Name), zap.String("group", c.group.Name), zap.Int("pods", len(c.move)),
			logctx.Field(ctx))
		_, err := client.For(r.client, kind.Node).Mutate(ctx, "", c.node.Name, func(n *corev1.Node) error {
			if n.UID == c.node.UID && taint(n, Leaving) == nil {
				n.Spec.Taints = append(n.Spec.Taints, corev1.Taint{Key: Leaving, Value: strconv.FormatInt(now.Unix(), 10), Effect: corev1.TaintEffectNoSchedule})
			}
			return nil
		})
		if err != nil {
			errs = append(errs, client.IgnoreNotFound(err))
			continue
		}
		r.recorder.Event(c.node, corev1.EventTypeNormal, "ScaleDown", "The node was idle, and leaves group %s; %d pods move", c.group.Name, len(c.move))
		errs = append(errs, r.drainNode(ctx, c.node.Name, c.group.Name))
	}
	return errors.Join(errs...)
}

// drain continues to drain the nodes that are being removed, including those that an earlier process has tainted.
func (r *nodeGroups) drain(ctx context.Context, v *view) error {
	var errs []error
	for _, c := range v.going {
		errs = append(errs, r.drainNode(ctx, c.node.Name, c.group.Name))
	}
	return errors.Join(errs...)
}

func (r *nodeGroups) drainNode(ctx context.Context, name, group string) error {
	nodes := client.For(r.client, kind.Node)
	n, err := nodes.Get(ctx, "", name) // the following cannot be undone
	if err != nil || taint(n, Leaving) == nil {
		return client.IgnoreNotFound(err)
	}
	page, err := client.For(r.client, kind.Pod).List(ctx, client.Fields(fields.OneTermEqualSelector("spec.nodeName", name)))
	if err != nil {
		return err
	}
	step := drain(n, page.Items, r.cfg.DrainWithin, elapsed.Now(ctx))
	why := fmt.Sprintf("its pods did not leave within %v", r.cfg.DrainWithin)
	volumes, err := client.For(r.client, kind.PersistentVolume).List(ctx) // one may have been bound since the node was chosen
	if err != nil {
		return fmt.Errorf("check node %s for local volumes: %w", name, err)
	}
	if pv := volumeOn(n, volumes.Items); pv != nil {
		step, why = drainStep{giveUp: true}, holds(pv)
	}
	switch {
	case step.empty:
		if err := r.provider.DeleteInstance(ctx, group, n.Spec.ProviderID); err != nil && !errors.Is(err, ErrNotFound) {
			r.recorder.Event(n, corev1.EventTypeWarning, "ScaleDownFailed", "The node's machine was not removed: %v", err)
			return fmt.Errorf("remove the machine of node %s: %w", name, err)
		}
		return nil // the node is deleted when the cloud reports that the instance is gone
	case step.giveUp:
		r.failed = time.Now()
		delete(r.idle, name)
		r.recorder.Event(n, corev1.EventTypeWarning, "ScaleDownFailed", "The node stays: %s", why)
		_, err := nodes.Mutate(ctx, "", name, func(n *corev1.Node) error {
			n.Spec.Taints = slices.DeleteFunc(n.Spec.Taints, func(t corev1.Taint) bool { return t.Key == Leaving })
			return nil
		})
		return client.IgnoreNotFound(err)
	}
	var errs []error
	for _, p := range step.evict {
		_, err := r.client.Do(ctx, &client.Request{
			Verb: client.Create, Kind: kind.Pod.Kind(), Subresource: "eviction", Namespace: p.Namespace, Name: p.Name,
			Object: &policyv1.Eviction{
				ObjectMeta:    metav1.ObjectMeta{Namespace: p.Namespace, Name: p.Name},
				DeleteOptions: &metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &p.UID}},
			},
		})
		switch {
		case err == nil:
			r.recorder.Event(p, corev1.EventTypeNormal, "ScaleDown", "Deleting the pod: its node %s leaves", name)
		case apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause): // the pod is deleted with its namespace
		case !apierrors.IsTooManyRequests(err) && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err): // a PDB may allow it later
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// giveUp deletes the instances that did not register as nodes in time, and backs off their groups.
func (r *nodeGroups) giveUp(ctx context.Context, v *view) error {
	var errs []error
	paused := map[string]bool{}
	for _, m := range v.late {
		r.log.Warn("a machine did not become a node in time", zap.String("group", m.group.Name), zap.String("providerID", m.id),
			logctx.Field(ctx))
		if !paused[m.group.Name] {
			r.pause(m.group.Name)
			paused[m.group.Name] = true
		}
		m.group.refused = "its machines did not become nodes"
		var err error
		if m.id != "" {
			err = r.provider.DeleteInstance(ctx, m.group.Name, m.id)
		} else {
			err = r.provider.ResizeNodeGroup(ctx, m.group.Name, len(m.group.Instances))
		}
		if err != nil && !errors.Is(err, ErrNotFound) {
			errs = append(errs, fmt.Errorf("group %s: remove a machine that did not register as a node: %w", m.group.Name, err))
		}
	}
	return errors.Join(errs...)
}
