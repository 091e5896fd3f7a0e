package plugins

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	schedulingv1beta1 "k8s.io/api/scheduling/v1beta1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/scheduler"
)

// GangScheduling schedules the pods of a PodGroup together or not at all, if the group has a gang scheduling policy. A
// pod names its group in spec.schedulingGroup. The outcome is reported in the PodGroup's status.
type GangScheduling struct {
	podsOnly

	client client.Client
	groups podGroups[*schedulingv1beta1.PodGroup]
}

// Name implements scheduler.Plugin.
func (*GangScheduling) Name() string { return "GangScheduling" }

// Inform implements scheduler.Informed.
func (p *GangScheduling) Inform(m *controller.Manager, changed func()) {
	p.client = m.Client()
	p.groups.follow(m, kind.PodGroup, changed)
}

// GangOf implements scheduler.Ganger.
func (p *GangScheduling) GangOf(u *scheduler.Unit) string {
	if g := u.Pod.Spec.SchedulingGroup; g != nil && g.PodGroupName != nil {
		p.groups.start() // also for a pod that is running: preemption needs its group's priority
		return u.Pod.Namespace + "/" + *g.PodGroupName
	}
	return ""
}

// Gang implements scheduler.Ganger.
func (p *GangScheduling) Gang(name string) (scheduler.Gang, *scheduler.Verdict) {
	group, v := p.groups.get(name)
	if v != nil {
		return scheduler.Gang{}, v
	}
	var out scheduler.Gang
	if group.Spec.PriorityClassName != "" {
		out.Priority = group.Spec.Priority
	}
	if gang := group.Spec.SchedulingPolicy.Gang; gang != nil {
		out.Min = int(gang.MinCount)
	}
	if c := group.Spec.SchedulingConstraints; c != nil && len(c.Topology) > 0 {
		out.Topology = c.Topology[0].Key
	}
	if mode := group.Spec.DisruptionMode; mode != nil {
		out.EvictedWhole = mode.All != nil
	}
	return out, nil
}

// GangDecided implements scheduler.Ganger.
func (p *GangScheduling) GangDecided(ctx context.Context, name string, v *scheduler.Verdict) {
	now := metav1.Condition{Type: schedulingv1beta1.PodGroupInitiallyScheduled, Status: metav1.ConditionTrue, Reason: "Scheduled", Message: "as many pods as it needs are placed"}
	switch {
	case v == nil:
	case v.Code == scheduler.Failed:
		now.Status, now.Reason, now.Message = metav1.ConditionFalse, schedulingv1beta1.PodGroupReasonSchedulerError, v.Reason
	default:
		now.Status, now.Reason, now.Message = metav1.ConditionFalse, schedulingv1beta1.PodGroupReasonUnschedulable, v.Reason
	}
	group, unknown := p.groups.get(name)
	if unknown != nil || !changes(group, now) {
		return
	}
	_, _ = client.For(p.client, kind.PodGroup).MutateStatus(ctx, group.Namespace, group.Name, func(g *schedulingv1beta1.PodGroup) error {
		if g.UID == group.UID && changes(g, now) {
			now.ObservedGeneration = g.Generation
			meta.SetStatusCondition(&g.Status.Conditions, now)
		}
		return nil
	}) // the next decision writes it again
}

// changes reports whether a condition needs to be written. A group that was scheduled once stays scheduled.
func changes(g *schedulingv1beta1.PodGroup, now metav1.Condition) bool {
	before := meta.FindStatusCondition(g.Status.Conditions, now.Type)
	if before == nil {
		return true
	}
	differs := before.Status != now.Status || before.Reason != now.Reason || before.Message != now.Message
	return before.Status != metav1.ConditionTrue && differs
}

// Requeue implements scheduler.Requeuer. A pending pod is retried when another pod of its group arrives.
func (p *GangScheduling) Requeue(u *scheduler.Unit, e scheduler.Event) bool { return joined(p, u, e) }

// Coscheduling provides gang scheduling, like [GangScheduling], for the PodGroup resource of scheduling.x-k8s.io, which
// some operators create if its CRD is installed. A pod names its group with the label [PodGroupLabel]. The plugin does
// not write the PodGroup's status; that is left to the controller installed with the CRD.
type Coscheduling struct {
	podsOnly

	groups podGroups[*unstructured.Unstructured]
}

// PodGroupLabel is the pod label that names the pod's scheduling.x-k8s.io PodGroup.
const PodGroupLabel = "scheduling.x-k8s.io/pod-group"

// Name implements scheduler.Plugin.
func (*Coscheduling) Name() string { return "Coscheduling" }

// Inform implements scheduler.Informed.
func (p *Coscheduling) Inform(m *controller.Manager, changed func()) {
	p.groups.follow(m, kind.Must(kind.Dynamic(kind.Kind{Group: "scheduling.x-k8s.io", Version: "v1alpha1", Name: "PodGroup", Namespaced: true})), changed)
}

// GangOf implements scheduler.Ganger.
func (p *Coscheduling) GangOf(u *scheduler.Unit) string {
	if name := u.Pod.Labels[PodGroupLabel]; name != "" {
		p.groups.start()
		return u.Pod.Namespace + "/" + name
	}
	return ""
}

// Gang implements scheduler.Ganger. If the PodGroup CRD is not installed, the label has no effect.
func (p *Coscheduling) Gang(name string) (scheduler.Gang, *scheduler.Verdict) {
	group, v := p.groups.get(name)
	if v != nil && p.groups.missing.Load() {
		return scheduler.Gang{}, nil
	}
	if v != nil {
		return scheduler.Gang{}, v
	}
	n, _, _ := unstructured.NestedInt64(group.Object, "spec", "minMember") // the CRD makes it a number
	return scheduler.Gang{Min: int(n)}, nil
}

// GangDecided implements scheduler.Ganger. It does nothing, because the PodGroup's own controller writes the status.
func (*Coscheduling) GangDecided(context.Context, string, *scheduler.Verdict) {}

// Requeue implements scheduler.Requeuer.
func (p *Coscheduling) Requeue(u *scheduler.Unit, e scheduler.Event) bool { return joined(p, u, e) }

func joined(p scheduler.Ganger, u *scheduler.Unit, e scheduler.Event) bool {
	return e.Kind == scheduler.UnitChanged && p.GangOf(e.Unit) == p.GangOf(u)
}

// podGroups watches the groups of a kind that the API server may not have. The watch starts once a pod names a group.
type podGroups[T kind.Instance] struct {
	informer *controller.Informer[T] // nil unless the units are pods
	want     func()
	missing  atomic.Bool // the server has no such kind
}

// missingPause is how long to wait before checking again for a missing kind.
const missingPause = 10 * time.Second

func (p *podGroups[T]) follow(m *controller.Manager, t kind.Type[T], changed func()) {
	wanted := make(chan struct{})
	p.want = sync.OnceFunc(func() { close(wanted) })
	p.informer = controller.NewInformer(m.Client(), t, controller.InformerConfig{Logger: m.Logger()})
	p.informer.OnChange(func(old, now T) {
		var none T
		if any(old) == any(none) || any(now) == any(none) || !sameSpec(old, now) {
			changed()
		}
	})
	m.Add(controller.RunnableFunc(func(ctx context.Context) error {
		select {
		case <-ctx.Done():
			return nil
		case <-wanted:
		}
		for {
			_, err := m.Client().Do(ctx, &client.Request{Verb: client.List, Kind: t.Kind(), List: metav1.ListOptions{Limit: 1}})
			if missing := apierrors.IsNotFound(err); !p.missing.Swap(missing) && missing {
				m.Logger().Warn("a pod names a PodGroup, but the server does not serve this API", zap.String("apiVersion", t.Kind().APIVersion()))
			}
			if !p.missing.Load() {
				break
			}
			changed()
			if !rungroup.Sleep(ctx, missingPause) {
				return nil
			}
		}
		var told sync.WaitGroup
		defer told.Wait()
		told.Go(func() {
			if p.informer.Wait(ctx) == nil {
				changed()
			}
		})
		return p.informer.Run(ctx)
	}))
}

// sameSpec reports whether an update left a group's rules alone. Its status changes whenever a gang is decided.
func sameSpec(old, now kind.Instance) bool {
	return old.GetUID() == now.GetUID() && old.GetGeneration() == now.GetGeneration() && now.GetGeneration() != 0
}

// start starts watching the groups.
func (p *podGroups[T]) start() {
	if p.want != nil {
		p.want()
	}
}

// known reports whether it is certain which groups exist.
func (p *podGroups[T]) known() bool {
	return rungroup.IsClosed(p.informer.Synced()) || p.missing.Load()
}

func (p *podGroups[T]) get(name string) (group T, v *scheduler.Verdict) {
	if p.informer == nil {
		return group, nil
	}
	p.want()
	namespace, name, _ := strings.Cut(name, "/")
	group, ok := p.informer.Get(namespace, name)
	switch {
	case ok:
		return group, nil
	case p.known():
		return group, scheduler.Reject("waiting for PodGroup %s", name)
	}
	return group, scheduler.Reject("") // it may exist
}
