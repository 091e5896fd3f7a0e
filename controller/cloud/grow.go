package cloud

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/podresources"
)

// offer is a node group with a description of its next node.
type offer struct {
	NodeGroup
	node    *corev1.Node
	daemons []*corev1.Pod // the pods that run on each of its nodes
	refused string        // why it cannot scale up now; empty if it can
}

// another returns the i-th node that the group could add.
func (o *offer) another(i int) *corev1.Node {
	n := o.node.DeepCopy()
	n.ObjectMeta = *o.node.ObjectMeta.DeepCopy()
	n.Name, n.UID = fmt.Sprintf("%s-new-%d", o.Name, i), ""
	metav1.SetMetaDataLabel(&n.ObjectMeta, corev1.LabelHostname, n.Name)
	n.Spec.Unschedulable = false
	n.Spec.Taints = slices.DeleteFunc(n.Spec.Taints, func(t corev1.Taint) bool { return passing(t.Key) })
	return n
}

// passing reports whether a taint describes a node's temporary state rather than its purpose.
func passing(key string) bool {
	switch key {
	case corev1.TaintNodeNotReady, corev1.TaintNodeUnreachable, corev1.TaintNodeUnschedulable, corev1.TaintNodeNetworkUnavailable,
		corev1.TaintNodeMemoryPressure, corev1.TaintNodeDiskPressure, corev1.TaintNodePIDPressure, corev1.TaintNodeOutOfService, Uninitialized, Shutdown, Leaving:
		return true
	}
	return false
}

// growth is the scale-up of one group, and the pods that it is for.
type growth struct {
	group *offer
	by    int
	pods  []*corev1.Pod
}

// growthPlan is the scale-up of all groups for the unschedulable pods.
type growthPlan struct {
	growths []*growth
	after   Simulation           // with the pods placed, on new nodes too
	waiting map[types.UID]string // why a pod triggers no scale-up
}

// grow plans a scale-up. Groups get at least their minimum size. Then the groups take the pods that fit, one group at a time, starting with
// the one whose new nodes would be the fullest, like cluster-autoscaler's least-waste expander. room is the maximum number of nodes to add.
func grow(sim Simulation, pending []*corev1.Pod, offers []*offer, room int) growthPlan {
	plan := growthPlan{after: sim, waiting: map[types.UID]string{}}
	by := map[*offer]*growth{}
	add := func(o *offer, nodes int, pods []*corev1.Pod) {
		g := by[o]
		if g == nil {
			g = &growth{group: o}
			by[o] = g
			plan.growths = append(plan.growths, g)
		}
		g.by += nodes
		g.pods = append(g.pods, pods...)
		room -= nodes
	}

	// The nodes that a minimum size requires are added in any case. They come first, so that pending pods can use them.
	for _, o := range offers {
		n := min(o.Min-o.Size, room)
		if n <= 0 || o.refused != "" {
			continue
		}
		for i := range n {
			if o.node != nil {
				node := o.another(o.Size + i)
				plan.after = plan.after.With(node, daemonsOn(node, o.daemons)...)
			}
		}
		add(o, n, nil)
	}

	// A pod that fits on an existing node, or on one of those, needs no scale-up. It stays placed, so that its capacity is taken.
	var rest []*corev1.Pod
	known := refusals{}
	for _, p := range pending {
		if _, ok := known.of(p); !ok {
			after, node, why := plan.after.Place(p, anywhere)
			if node != "" {
				plan.after = after
				continue
			}
			known.add(p, why)
		}
		rest = append(rest, p)
	}

	// In each round, every group packs the remaining pods into its own copy of the simulation, and only the best copy is kept. That
	// places at least one pod, so the loop ends.
	for len(rest) > 0 {
		var best *packing
		why := map[types.UID]string{}
		for _, o := range offers {
			grown := 0
			if g := by[o]; g != nil {
				grown = g.by
			}
			p := pack(plan.after, rest, o, grown, room)
			for uid, reason := range p.why {
				why[uid] = join(why[uid], o.Name+": "+reason)
			}
			if len(p.pods) > 0 && (best == nil || p.better(best)) {
				best = p
			}
		}

		// No group takes any of these pods, so each has a reason from every group.
		if best == nil {
			for _, p := range rest {
				plan.waiting[p.UID] = cmp.Or(why[p.UID], "there is no group of nodes")
			}
			break
		}
		add(best.group, best.nodes, best.pods)
		plan.after, rest = best.after, best.rest
	}
	return plan
}

func anywhere(string) bool { return true }

func join(a, b string) string {
	if a == "" {
		return b
	}
	return a + ", " + b
}

// packing describes how pods would fill new nodes of one group.
type packing struct {
	group      *offer
	after      Simulation
	nodes      int
	pods, rest []*corev1.Pod
	why        map[types.UID]string // why each remaining pod does not fit
	waste      float64              // the fraction of the new nodes that is not requested
}

// better prefers fuller nodes, then more pods, then the first name.
func (p *packing) better(than *packing) bool {
	return cmp.Or(cmp.Compare(p.waste, than.waste), cmp.Compare(len(than.pods), len(p.pods)), cmp.Compare(p.group.Name, than.group.Name)) < 0
}

// pack places pods on new nodes, and adds a node whenever a pod fits on none of them. grown is the number of nodes that the plan
// adds to the group already.
func pack(sim Simulation, pods []*corev1.Pod, o *offer, grown, room int) *packing {
	out := &packing{group: o, after: sim, why: map[types.UID]string{}}
	fresh := map[string]bool{}
	on := func(name string) bool { return fresh[name] }
	known := refusals{}
	refuse := func(p *corev1.Pod, why string) {
		out.rest = append(out.rest, p)
		out.why[p.UID] = why
	}

	for _, p := range pods {
		if why, ok := known.of(p); ok {
			refuse(p, why)
			continue
		}

		// Only the new nodes are tried: grow has found that the pod fits on no other.
		if out.nodes > 0 {
			if after, node, _ := out.after.Place(p, on); node != "" {
				out.after, out.pods = after, append(out.pods, p)
				continue
			}
		}

		// The pod needs another node. The simulation keeps that node only if the pod fits on it, next to the pods of DaemonSets.
		why := o.refused
		switch size := o.Size + grown + out.nodes; {
		case why != "":
		case o.node == nil:
			why = "it has no node template"
		case size >= o.Max:
			why = fmt.Sprintf("it has its maximum of %d nodes", o.Max)
		case out.nodes >= room:
			why = "the cluster has its maximum of nodes"
		default:
			n := o.another(size)
			after, node, reason := out.after.With(n, daemonsOn(n, o.daemons)...).Place(p, func(name string) bool { return name == n.Name })
			if node != "" {
				out.after, out.pods = after, append(out.pods, p)
				out.nodes++
				fresh[n.Name] = true
				continue
			}
			why = reason
		}
		known.add(p, why)
		refuse(p, why)
	}

	// The pods of DaemonSets count as use, once for each node.
	if out.nodes > 0 {
		all := slices.Clone(out.pods)
		for range out.nodes {
			all = append(all, o.daemons...)
		}
		out.waste = 1 - use(all, o.node.Status.Allocatable, out.nodes)
	}
	return out
}

func daemonsOn(n *corev1.Node, daemons []*corev1.Pod) []*corev1.Pod {
	out := make([]*corev1.Pod, len(daemons))
	for i, d := range daemons {
		p := *d
		p.Name, p.UID, p.Spec.NodeName = fmt.Sprintf("%s-%s", d.Name, n.Name), "", n.Name
		out[i] = &p
	}
	return out
}

// use returns the fraction of identical nodes that the pods request, as the mean of CPU and memory.
func use(pods []*corev1.Pod, allocatable corev1.ResourceList, nodes int) float64 {
	cpu, memory := shares(pods, allocatable)
	return (cpu + memory) / 2 / float64(nodes)
}

// shares returns the fractions of a node's CPU and memory that the pods request.
func shares(pods []*corev1.Pod, allocatable corev1.ResourceList) (cpu, memory float64) {
	for _, p := range pods {
		r := podresources.Requests(&p.Spec)
		cpu += r.Cpu().AsApproximateFloat64()
		memory += r.Memory().AsApproximateFloat64()
	}
	part := func(asked, has float64) float64 {
		if has <= 0 {
			return 0
		}
		return asked / has
	}
	return part(cpu, allocatable.Cpu().AsApproximateFloat64()), part(memory, allocatable.Memory().AsApproximateFloat64())
}

// refusals caches the rejected pods by owner, so that a thousand pods of one Job need only one simulation.
type refusals map[types.UID][]refusal

type refusal struct {
	pod *corev1.Pod
	why string
}

func (r refusals) of(p *corev1.Pod) (why string, ok bool) {
	ref := controller.OwnerOf(p)
	if ref == nil {
		return "", false
	}
	for _, known := range r[ref.UID] {
		if maps.Equal(known.pod.Labels, p.Labels) && equality.Semantic.DeepEqual(known.pod.Spec, p.Spec) {
			return known.why, true
		}
	}
	return "", false
}

func (r refusals) add(p *corev1.Pod, why string) {
	if ref := controller.OwnerOf(p); ref != nil && len(r[ref.UID]) < 10 { // the cache is useless if all pods differ
		r[ref.UID] = append(r[ref.UID], refusal{p, why})
	}
}
