package placement

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/nodeselector"
	"github.com/keelson-dev/keelson/internal/kubernetes/podrules"
)

// Cluster is the input of a placement decision.
type Cluster struct {
	Nodes []*corev1.Node // sorted by name; see Complete
	Pods  []*corev1.Pod

	lenient bool // an affinity to pods that do not exist is met
}

// ordinal matches the end of a name such as db-2.
var ordinal = regexp.MustCompile(`-(\d{1,3})$`)

// Choose returns the best Node that meets the pod's requirements, or nil. Added Nodes come last, so that they can become empty.
func (c Cluster) Choose(pod *corev1.Pod) *corev1.Node {
	fits := func(node *corev1.Node) bool { return admits(node, pod) && c.respectsNeighbors(pod, node) }
	if node := c.best(pod, func(node *corev1.Node) bool { return !IsAdded(node) && fits(node) }); node != nil {
		return node
	}
	return c.best(pod, fits)
}

func (c Cluster) best(pod *corev1.Pod, fits func(*corev1.Node) bool) *corev1.Node {
	nodes := slices.DeleteFunc(slices.Clone(c.Nodes), func(node *corev1.Node) bool { return !fits(node) })
	if len(nodes) == 0 {
		return nil
	}
	siblings := func(node *corev1.Node) int {
		return c.count(pod, node, corev1.LabelHostname, func(other *corev1.Pod) bool { return ownerOf(other) == ownerOf(pod) })
	}
	if m := ordinal.FindStringSubmatch(pod.Name); m != nil {
		n, _ := strconv.Atoi(m[1]) // digits
		nodes = slices.Concat(nodes[n%len(nodes):], nodes[:n%len(nodes)])
		siblings = func(*corev1.Node) int { return 0 }
	}
	return slices.MinFunc(nodes, func(a, b *corev1.Node) int {
		return cmp.Or(c.crowding(pod, a)-c.crowding(pod, b), c.preference(pod, b)-c.preference(pod, a), siblings(a)-siblings(b))
	})
}

// admits reports whether a Node's labels and taints allow a pod.
func admits(node *corev1.Node, pod *corev1.Pod) bool {
	taints := slices.Clone(node.Spec.Taints)
	if node.Spec.Unschedulable {
		taints = append(taints, corev1.Taint{Key: corev1.TaintNodeUnschedulable, Effect: corev1.TaintEffectNoSchedule})
	}
	repels := slices.ContainsFunc(taints, func(t corev1.Taint) bool {
		isSoft := t.Effect == corev1.TaintEffectPreferNoSchedule || t.Key == corev1.TaintNodeNotReady // simulated Nodes are always ready
		return !isSoft && !podrules.Tolerated(pod.Spec.Tolerations, &t)
	})
	return !repels && node.DeletionTimestamp == nil && podrules.NodeMatches(&pod.Spec, node)
}

// respectsNeighbors reports whether a Node meets the required affinities between pods. As in Kubernetes, the first of a group
// of pods that select each other can go anywhere.
func (c Cluster) respectsNeighbors(pod *corev1.Pod, node *corev1.Node) bool {
	if slices.ContainsFunc(topologyKeys(pod), func(key string) bool { return node.Labels[key] == "" }) {
		return false
	}
	for _, term := range attraction(pod).RequiredDuringSchedulingIgnoredDuringExecution {
		exists := slices.ContainsFunc(c.Nodes, func(other *corev1.Node) bool { return c.selected(pod, other, term) > 0 })
		isWaived := !exists && (c.lenient || selects(pod, term, pod))
		if !isWaived && c.selected(pod, node, term) == 0 {
			return false
		}
	}
	for _, term := range repulsion(pod).RequiredDuringSchedulingIgnoredDuringExecution {
		if c.selected(pod, node, term) > 0 {
			return false
		}
	}
	for _, other := range c.Pods {
		for _, term := range repulsion(other).RequiredDuringSchedulingIgnoredDuringExecution {
			if selects(other, term, pod) && c.isNeighbor(pod, node, term.TopologyKey, other) {
				return false
			}
		}
	}
	return true
}

// crowding counts the pods in the Node's domains that the pod's topology spread constraints select.
func (c Cluster) crowding(pod *corev1.Pod, node *corev1.Node) (n int) {
	for _, spread := range pod.Spec.TopologySpreadConstraints {
		n += c.selected(pod, node, corev1.PodAffinityTerm{LabelSelector: spread.LabelSelector, TopologyKey: spread.TopologyKey})
	}
	return n
}

// preference adds up the weights of the preferred terms.
func (c Cluster) preference(pod *corev1.Pod, node *corev1.Node) (sum int) {
	for _, p := range nodeAffinity(pod).PreferredDuringSchedulingIgnoredDuringExecution {
		if nodeselector.Matches(&p.Preference, node) {
			sum += int(p.Weight)
		}
	}
	for _, p := range attraction(pod).PreferredDuringSchedulingIgnoredDuringExecution {
		sum += int(p.Weight) * c.selected(pod, node, p.PodAffinityTerm)
	}
	for _, p := range repulsion(pod).PreferredDuringSchedulingIgnoredDuringExecution {
		sum -= int(p.Weight) * c.selected(pod, node, p.PodAffinityTerm)
	}
	return sum
}

// selected counts the pods in the Node's domain that a term of the pod selects.
func (c Cluster) selected(pod *corev1.Pod, node *corev1.Node, term corev1.PodAffinityTerm) int {
	return c.count(pod, node, term.TopologyKey, func(other *corev1.Pod) bool { return selects(pod, term, other) })
}

func (c Cluster) count(pod *corev1.Pod, node *corev1.Node, key string, matches func(*corev1.Pod) bool) (n int) {
	for _, other := range c.Pods {
		if c.isNeighbor(pod, node, key, other) && matches(other) {
			n++
		}
	}
	return n
}

// isNeighbor reports whether another pod is in the Node's domain, and will stay there.
func (c Cluster) isNeighbor(pod *corev1.Pod, node *corev1.Node, key string, other *corev1.Pod) bool {
	if other.DeletionTimestamp != nil || controller.PodEnded(other) || replaces(pod, other) {
		return false
	}
	i := slices.IndexFunc(c.Nodes, func(n *corev1.Node) bool { return n.Name == other.Spec.NodeName })
	return i >= 0 && node.Labels[key] != "" && node.Labels[key] == c.Nodes[i].Labels[key]
}

// replaces reports whether two pods belong to different revisions of one Deployment.
func replaces(pod, other *corev1.Pod) bool {
	deployment := func(p *corev1.Pod) string {
		return p.Namespace + "/" + strings.TrimSuffix(p.GenerateName, p.Labels[appsv1.DefaultDeploymentUniqueLabelKey]+"-")
	}
	differ := pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey] != other.Labels[appsv1.DefaultDeploymentUniqueLabelKey]
	return differ && deployment(pod) == deployment(other)
}

// selects reports whether a term of a pod selects another pod. A namespace selector is assumed to select all namespaces.
func selects(pod *corev1.Pod, term corev1.PodAffinityTerm, other *corev1.Pod) bool {
	namespaces := term.Namespaces
	if len(namespaces) == 0 {
		namespaces = []string{pod.Namespace}
	}
	if term.NamespaceSelector == nil && !slices.Contains(namespaces, other.Namespace) {
		return false
	}
	selector, err := metav1.LabelSelectorAsSelector(term.LabelSelector)
	return err == nil && selector.Matches(labels.Set(other.Labels))
}

// topologyKeys returns the labels that the pod's Node must have for its constraints to mean something.
func topologyKeys(pod *corev1.Pod) (keys []string) {
	for _, term := range attraction(pod).RequiredDuringSchedulingIgnoredDuringExecution {
		keys = append(keys, term.TopologyKey)
	}
	for _, term := range repulsion(pod).RequiredDuringSchedulingIgnoredDuringExecution {
		keys = append(keys, term.TopologyKey)
	}
	for _, spread := range pod.Spec.TopologySpreadConstraints {
		if spread.WhenUnsatisfiable == corev1.DoNotSchedule {
			keys = append(keys, spread.TopologyKey)
		}
	}
	return keys
}

func ownerOf(pod *corev1.Pod) string {
	return string(cmp.Or(metav1.GetControllerOfNoCopy(pod), &metav1.OwnerReference{}).UID)
}

func affinity(pod *corev1.Pod) *corev1.Affinity { return cmp.Or(pod.Spec.Affinity, &corev1.Affinity{}) }

func nodeAffinity(pod *corev1.Pod) *corev1.NodeAffinity {
	return cmp.Or(affinity(pod).NodeAffinity, &corev1.NodeAffinity{})
}

func attraction(pod *corev1.Pod) *corev1.PodAffinity {
	return cmp.Or(affinity(pod).PodAffinity, &corev1.PodAffinity{})
}

func repulsion(pod *corev1.Pod) *corev1.PodAntiAffinity {
	return cmp.Or(affinity(pod).PodAntiAffinity, &corev1.PodAntiAffinity{})
}
