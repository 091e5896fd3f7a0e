package daemonset

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/elapsed"
	"github.com/keelson-dev/keelson/controller/internal/podset"
	"github.com/keelson-dev/keelson/internal/kubernetes/podrules"
	"github.com/keelson-dev/keelson/internal/workload/rollout"
)

// ownTaints are tolerated by the pods of all DaemonSets: they belong to the node as much as its agent does. Source: core/v1 documentation of
// DaemonSets, "Taints and tolerations".
var ownTaints = []corev1.Toleration{
	{Key: corev1.TaintNodeNotReady, Effect: corev1.TaintEffectNoExecute, Operator: corev1.TolerationOpExists},
	{Key: corev1.TaintNodeUnreachable, Effect: corev1.TaintEffectNoExecute, Operator: corev1.TolerationOpExists},
	{Key: corev1.TaintNodeDiskPressure, Effect: corev1.TaintEffectNoSchedule, Operator: corev1.TolerationOpExists},
	{Key: corev1.TaintNodeMemoryPressure, Effect: corev1.TaintEffectNoSchedule, Operator: corev1.TolerationOpExists},
	{Key: corev1.TaintNodePIDPressure, Effect: corev1.TaintEffectNoSchedule, Operator: corev1.TolerationOpExists},
	{Key: corev1.TaintNodeUnschedulable, Effect: corev1.TaintEffectNoSchedule, Operator: corev1.TolerationOpExists},
}

// templateGeneration is the label of a pod with its DaemonSet's annotation appsv1.DeprecatedTemplateGeneration.
const templateGeneration = "pod-template-generation"

// tolerations adds ownTaints to a template's tolerations, in place of those that differ only in their time limit.
func tolerations(spec *corev1.PodSpec) []corev1.Toleration {
	own := slices.Clone(ownTaints)
	if spec.HostNetwork {
		own = append(own, corev1.Toleration{
			Key: corev1.TaintNodeNetworkUnavailable, Effect: corev1.TaintEffectNoSchedule, Operator: corev1.TolerationOpExists,
		})
	}
	out := slices.Clone(spec.Tolerations)
	for _, t := range own {
		found := false
		for i := range out {
			if t.MatchToleration(&out[i]) {
				out[i], found = t, true
			}
		}
		if !found {
			out = append(out, t)
		}
	}
	return out
}

// fits tells whether a pod of the template is to run on a node, and whether one that runs there may stay.
func fits(spec *corev1.PodSpec, tolerated []corev1.Toleration, node *corev1.Node) (run, stay bool) {
	if (spec.NodeName != "" && spec.NodeName != node.Name) || !podrules.NodeMatches(spec, node) {
		return false, false
	}
	run, stay = true, true
	for i := range node.Spec.Taints {
		t := &node.Spec.Taints[i]
		if t.Effect == corev1.TaintEffectPreferNoSchedule || podrules.Tolerated(tolerated, t) {
			continue
		}
		run = false
		stay = stay && t.Effect != corev1.TaintEffectNoExecute
	}
	return run, stay
}

// nodeOf is the node that a pod runs on or is made for.
func nodeOf(p *corev1.Pod) string {
	if p.Spec.NodeName != "" || p.Spec.Affinity == nil || p.Spec.Affinity.NodeAffinity == nil || p.Spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution == nil {
		return p.Spec.NodeName
	}
	for _, term := range p.Spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms {
		for _, f := range term.MatchFields {
			if f.Key == "metadata.name" && len(f.Values) == 1 {
				return f.Values[0]
			}
		}
	}
	return ""
}

// newPod is a pod for a node.
func newPod(ds *appsv1.DaemonSet, hash, node string) *corev1.Pod {
	t := ds.Spec.Template.DeepCopy()
	p := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{
			GenerateName: strings.TrimRight(ds.Name[:min(len(ds.Name), 57)], ".") + "-", Namespace: ds.Namespace,
			Labels: t.Labels, Annotations: t.Annotations, Finalizers: t.Finalizers,
		},
		Spec: t.Spec,
	}
	p.Labels = maps.Clone(p.Labels)
	p.Labels[appsv1.ControllerRevisionHashLabelKey] = hash
	p.Labels[templateGeneration] = ds.Annotations[appsv1.DeprecatedTemplateGeneration]
	p.Spec.Tolerations = tolerations(&t.Spec)
	if p.Spec.Affinity == nil {
		p.Spec.Affinity = &corev1.Affinity{}
	}
	if p.Spec.Affinity.NodeAffinity == nil {
		p.Spec.Affinity.NodeAffinity = &corev1.NodeAffinity{}
	}
	p.Spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution = &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{
		{MatchFields: []corev1.NodeSelectorRequirement{{Key: "metadata.name", Operator: corev1.NodeSelectorOpIn, Values: []string{node}}}},
	}}
	return p
}

// decision is what a reconcile does.
type decision struct {
	create []string // nodes that get a pod
	remove []*corev1.Pod
	status appsv1.DaemonSetStatus
	again  time.Duration // until something changes by itself; 0: nothing will
}

func (d *decision) in(t time.Duration) {
	if t > 0 && (d.again == 0 || t < d.again) {
		d.again = t
	}
}

// place is one node with the pods that are there or on their way.
type place struct {
	name      string
	run, stay bool
	all       []*corev1.Pod // also those that are going, or have ended
	old, new  *corev1.Pod   // the oldest that count, of other templates and of the present one
	available bool          // one of the two has been ready for long enough
}

// plan decides. hash names the present template, held says for how long the failed pods of nodes are to stay.
func plan(ds *appsv1.DaemonSet, nodes []*corev1.Node, pods []*corev1.Pod, hash string, held map[string]time.Duration, now elapsed.Instant) decision {
	d := decision{status: *ds.Status.DeepCopy()}
	minReady := time.Duration(ds.Spec.MinReadySeconds) * time.Second
	byNode := map[string][]*corev1.Pod{}
	for _, p := range pods {
		if p.DeletionTimestamp != nil && controller.PodEnded(p) {
			continue // only a finalizer keeps it, which its replacement may have to remove
		}
		byNode[nodeOf(p)] = append(byNode[nodeOf(p)], p)
	}
	tolerated := tolerations(&ds.Spec.Template.Spec)
	places := make([]*place, 0, len(nodes))
	for _, n := range nodes {
		pl := &place{name: n.Name, all: byNode[n.Name]}
		pl.run, pl.stay = fits(&ds.Spec.Template.Spec, tolerated, n)
		delete(byNode, n.Name)
		places = append(places, pl)
		d.sort(pl, hash, minReady, held[n.Name], now)
	}
	for _, lost := range byNode { // their nodes are gone; pods that ran there are collected with them
		for _, p := range lost {
			if p.Spec.NodeName == "" && p.DeletionTimestamp == nil {
				d.remove = append(d.remove, p)
			}
		}
	}
	d.count(ds, places)
	d.roll(ds, places, minReady, now)
	slices.Sort(d.create)
	slices.SortFunc(d.remove, func(a, b *corev1.Pod) int { return cmp.Compare(a.Name, b.Name) })
	return d
}

// sort finds which pods of a node count, and removes what is too many, has ended or may not stay.
func (d *decision) sort(pl *place, hash string, minReady, held time.Duration, now elapsed.Instant) {
	slices.SortStableFunc(pl.all, func(a, b *corev1.Pod) int { return now.Order(a.CreationTimestamp.Time, b.CreationTimestamp.Time) })
	for _, p := range pl.all {
		slot := &pl.old
		if p.Labels[appsv1.ControllerRevisionHashLabelKey] == hash {
			slot = &pl.new
		}
		switch {
		case p.DeletionTimestamp != nil:
		case p.Status.Phase == corev1.PodFailed && held > 0 && pl.stay:
			d.in(held)
		case controller.PodEnded(p), !pl.stay, *slot != nil:
			d.remove = append(d.remove, p)
		default:
			*slot = p
			if since, ready := controller.PodReady(p); ready {
				in := now.Left(since, minReady)
				d.in(in)
				pl.available = pl.available || in == 0
			}
		}
	}
	if pl.run && len(pl.all) == 0 {
		d.create = append(d.create, pl.name)
	}
}

// count is the status. Source: what kube-controller-manager counts.
func (d *decision) count(ds *appsv1.DaemonSet, places []*place) {
	s := &d.status
	s.ObservedGeneration = ds.Generation
	s.DesiredNumberScheduled, s.CurrentNumberScheduled, s.NumberMisscheduled, s.NumberReady, s.UpdatedNumberScheduled, s.NumberAvailable = 0, 0, 0, 0, 0, 0
	for _, pl := range places {
		scheduled := pl.old != nil || pl.new != nil
		switch {
		case !pl.run && scheduled:
			s.NumberMisscheduled++
		case !pl.run:
		default:
			s.DesiredNumberScheduled++
			if !scheduled {
				continue
			}
			s.CurrentNumberScheduled++
			if pl.new != nil && pl.old == nil {
				s.UpdatedNumberScheduled++
			}
			for _, p := range []*corev1.Pod{pl.old, pl.new} {
				if p == nil {
					continue
				}
				if _, ready := controller.PodReady(p); ready {
					s.NumberReady++
					break
				}
			}
			if pl.available {
				s.NumberAvailable++
			}
		}
	}
	s.NumberUnavailable = s.DesiredNumberScheduled - s.NumberAvailable
}

// waitsFor says in words what keeps a set from being complete; empty: nothing.
func waitsFor(ds *appsv1.DaemonSet, d *decision, pods []*corev1.Pod) string {
	s, u := &d.status, ds.Spec.UpdateStrategy
	unready := podset.Unready(pods)
	switch {
	case s.DesiredNumberScheduled == 0:
		return "no node fits its nodeSelector, affinity and tolerations"
	case s.UpdatedNumberScheduled == s.DesiredNumberScheduled:
		return unready
	case u.Type == appsv1.OnDeleteDaemonSetStrategyType:
		return fmt.Sprintf("%d of %d nodes have the new template; the others get it when their pod is deleted (updateStrategy OnDelete)",
			s.UpdatedNumberScheduled, s.DesiredNumberScheduled)
	}
	message := fmt.Sprintf("rolling out: %d of %d nodes have the new template, on %d no pod is available", s.UpdatedNumberScheduled, s.DesiredNumberScheduled, s.NumberUnavailable)
	if u.RollingUpdate != nil && u.RollingUpdate.MaxUnavailable != nil {
		message += "; maxUnavailable is " + u.RollingUpdate.MaxUnavailable.String()
	}
	if unready != "" {
		message += "; " + unready
	}
	return message
}

// roll replaces pods of other templates, as far as the strategy allows.
func (d *decision) roll(ds *appsv1.DaemonSet, places []*place, minReady time.Duration, now elapsed.Instant) {
	u := ds.Spec.UpdateStrategy
	if u.Type != appsv1.RollingUpdateDaemonSetStrategyType || u.RollingUpdate == nil {
		return
	}
	desired := int(d.status.DesiredNumberScheduled)
	surge, unavailable := rollout.Share(u.RollingUpdate.MaxSurge, desired), rollout.Share(u.RollingUpdate.MaxUnavailable, desired)
	slots := make([]rollout.Slot, len(places))
	for i, pl := range places {
		slots[i] = rollout.Slot{Old: stateOf(pl.old, minReady, now), New: stateOf(pl.new, minReady, now), Wanted: pl.run}
	}
	staying := func(p *corev1.Pod) bool { return p.DeletionTimestamp == nil }
	for i, step := range rollout.Replace(slots, surge, unavailable) {
		switch pl := places[i]; {
		case step == rollout.RemoveOld:
			d.remove = append(d.remove, pl.old)
		case step == rollout.AddNew:
			d.create = append(d.create, pl.name)
		case surge > 0 && pl.run && len(pl.all) > 0 && !slices.ContainsFunc(pl.all, staying): // a surge does not wait for terminating pods
			d.create = append(d.create, pl.name)
		}
	}
}

func stateOf(p *corev1.Pod, minReady time.Duration, now elapsed.Instant) rollout.State {
	if p == nil {
		return rollout.Absent
	}
	if since, ready := controller.PodReady(p); ready && now.Left(since, minReady) == 0 {
		return rollout.Available
	}
	return rollout.Unavailable
}
