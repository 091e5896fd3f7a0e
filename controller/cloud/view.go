package cloud

import (
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/internal/elapsed"
)

// view is a snapshot of the groups and their nodes.
type view struct {
	offers     []*offer
	starting   map[string]int  // the number of starting instances, by group
	candidates []*candidate    // nodes that may be removed
	going      []*candidate    // nodes that are being removed
	leaving    map[string]int  // the number of those, by group
	settled    map[string]bool // nodes that take pods, including those without a group
	late       []late
	room       int // the maximum number of nodes to add
}

// late is an instance that did not register as a node in time.
type late struct {
	group *offer
	id    string // empty if the cloud has not even created it
}

// machine is an instance that is not a node yet. Without an id, it stands for a group's instances that have not been created yet, at a
// given group size.
type machine struct {
	group, id string
	size      int
}

// example is an observed node of a group.
type example struct {
	node     *corev1.Node
	daemons  []*corev1.Pod
	template *corev1.Node // the provider's template at that time; new nodes will differ if it changes
}

// started reports whether a node has ever been fully ready to take pods.
func started(n *corev1.Node) bool {
	return controller.NodeReady(n) && taint(n, corev1.TaintNodeNotReady) == nil && taint(n, Uninitialized) == nil && taint(n, corev1.TaintNodeNetworkUnavailable) == nil
}

// look classifies the nodes and instances, and records when each entered its state.
func (r *nodeGroups) look(groups []NodeGroup, now elapsed.Instant) *view {
	v := &view{starting: map[string]int{}, leaving: map[string]int{}, settled: map[string]bool{}, room: int(^uint(0) >> 2)}
	nodes := r.nodes.List()
	byID := make(map[string]*corev1.Node, len(nodes))
	for _, n := range nodes {
		if n.Spec.ProviderID != "" {
			byID[n.Spec.ProviderID] = n
		}
		v.settled[n.Name] = started(n) && taint(n, Leaving) == nil
	}

	// Both maps are rebuilt on every call, so that they forget the machines that are gone.
	unused := map[string]bool{}
	missing, absent := map[machine]time.Time{}, 0
	// waitFor accounts for n machines that are not nodes yet: they count as starting until StartWithin has passed, and then as late.
	waitFor := func(o *offer, m machine, n int) {
		since, ok := r.missing[m]
		if !ok {
			since = now.Time
		}
		missing[m] = since
		if now.Sub(since) >= r.cfg.StartWithin {
			v.late = append(v.late, late{o, m.id})
			return
		}
		v.starting[o.Name] += n
		absent += n
	}

	for _, g := range groups {
		o := &offer{NodeGroup: g}
		v.offers = append(v.offers, o)
		if n := g.Size - len(g.Instances); n > 0 {
			// The cloud has yet to create these. The size is part of the key, so each scale-up gets the full time.
			waitFor(o, machine{g.Name, "", g.Size}, n)
		}
		for _, id := range g.Instances {
			n := byID[id]

			// An instance without a node may have been one, and hold the data of a local volume. That is ruled out only if it appeared
			// after this worker's first call, and has had no node since.
			wasUnused, known := r.unused[id]
			justAppeared := !known && r.unused != nil
			unused[id] = n == nil && (wasUnused || justAppeared)
			if n == nil {
				waitFor(o, machine{group: g.Name, id: id}, 1)
				continue
			}

			c := &candidate{node: n, group: o, pods: r.placed.On(n.Name), since: r.idle[n.Name]}
			switch {
			case taint(n, Leaving) != nil:
				v.going = append(v.going, c)
				v.leaving[g.Name]++
			case started(n):
				v.candidates = append(v.candidates, c)
				r.seen[g.Name] = example{n, daemonsOf(c.pods), g.Template} // predicts the group's next node
			case now.Since(n.CreationTimestamp.Time) < r.cfg.StartWithin:
				v.starting[g.Name]++
			default: // it is not ready and no longer new, so it may be removed, but is no example
				v.candidates = append(v.candidates, c)
			}
		}

		// An expired pause is kept for a while, so that the next failure continues the backoff.
		if p, ok := r.pauses[g.Name]; ok {
			if now.Before(p.until) {
				o.refused = "it did not grow when it was to, and pauses"
			} else if now.Sub(p.until) > longestPause {
				delete(r.pauses, g.Name)
			}
		}
	}

	r.missing, r.unused = missing, unused
	if r.cfg.MaxNodes > 0 {
		// Machines that are on their way count too, or successive calls could together exceed MaxNodes.
		v.room = max(0, r.cfg.MaxNodes-len(nodes)-absent)
	}
	return v
}

// describe predicts a group's next node from the last observed one, or from the provider's template.
func (r *nodeGroups) describe(sim Simulation, o *offer) {
	if e, ok := r.seen[o.Name]; ok && equality.Semantic.DeepEqual(e.template, o.Template) {
		o.node, o.daemons = e.node, e.daemons
		return
	}
	if o.Template == nil {
		return
	}
	o.node = o.Template
	n := o.another(0)
	sim = sim.With(n)
	for _, d := range r.daemons.List() {
		p := &corev1.Pod{ObjectMeta: *d.Spec.Template.ObjectMeta.DeepCopy(), Spec: *d.Spec.Template.Spec.DeepCopy()}
		p.Namespace, p.Name, p.UID = d.Namespace, d.Name, d.UID
		p.OwnerReferences = []metav1.OwnerReference{*metav1.NewControllerRef(d, kind.DaemonSet.Kind().GroupVersionKind())}
		if after, node, _ := sim.Place(p, func(name string) bool { return name == n.Name }); node != "" {
			sim, o.daemons = after, append(o.daemons, p)
		}
	}
}

func daemonsOf(pods []*corev1.Pod) []*corev1.Pod {
	var out []*corev1.Pod
	for _, p := range pods {
		if bound(p) && controller.PodActive(p) {
			out = append(out, p)
		}
	}
	return out
}

func quantity(n int64) *resource.Quantity { return resource.NewQuantity(n, resource.DecimalSI) }
