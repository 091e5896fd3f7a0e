package scheduler

import (
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// AffinityTerm is a parsed pod affinity or anti-affinity term.
type AffinityTerm struct {
	TopologyKey string

	namespaces []string
	labelled   labels.Selector // selects namespaces; may be nil
	selector   labels.Selector
	marks      uint64 // as in Unit, of labels that the selector requires
	id         uint64 // equal for equal terms; 0 unless the term belongs to a placed unit
	keepsOut   bool   // it is required anti-affinity of a placed unit
}

// WeightedTerm is an affinity term with the weight that it contributes to a target's score.
type WeightedTerm struct {
	AffinityTerm
	Weight int64
}

// requiredWeight is the weight of a placed pod's required affinity term in the scores of other pods. Source: kube-scheduler's default for
// hardPodAffinityWeight.
const requiredWeight = 1

// NewAffinityTerm parses an affinity term of pod. An invalid selector, which API validation would have rejected,
// matches nothing.
func NewAffinityTerm(pod *corev1.Pod, term *corev1.PodAffinityTerm) AffinityTerm {
	out := AffinityTerm{TopologyKey: term.TopologyKey, namespaces: term.Namespaces, selector: parse(term.LabelSelector)}
	if term.LabelSelector != nil {
		for key, value := range term.LabelSelector.MatchLabels {
			out.marks |= markOf(key, value)
		}
	}
	switch {
	case term.NamespaceSelector != nil:
		out.labelled = parse(term.NamespaceSelector)
	case len(out.namespaces) == 0:
		out.namespaces = []string{pod.Namespace}
	}
	return out
}

func parse(s *metav1.LabelSelector) labels.Selector {
	if s != nil && len(s.MatchLabels) > 0 && len(s.MatchExpressions) == 0 {
		return labels.SelectorFromValidatedSet(s.MatchLabels) // much faster
	}
	selector, err := metav1.LabelSelectorAsSelector(s)
	if err != nil {
		return labels.Nothing()
	}
	return selector
}

// placedTerm returns a term that may affect other units, and so must be distinguishable from the terms of other pods.
func placedTerm(pod *corev1.Pod, term *corev1.PodAffinityTerm, keepsOut bool) AffinityTerm {
	t := NewAffinityTerm(pod, term)
	t.keepsOut = keepsOut
	_, selects := t.selector.Requirements() // selecting nothing and selecting everything print the same
	b := appendString(appendString(strconv.AppendBool(strconv.AppendBool(make([]byte, 0, 128), keepsOut), selects), t.TopologyKey), t.selector.String())
	for _, namespace := range t.namespaces {
		b = appendString(b, namespace)
	}
	if t.labelled != nil {
		b = append(append(b, 0, 0), t.labelled.String()...)
	}
	t.id = xxhash.Sum64(b)
	return t
}

// markOf maps a label to one bit, never the first.
func markOf(key, value string) uint64 {
	return 2 << ((xxhash.Sum64String(key)*31 + xxhash.Sum64String(value)) % 63)
}

// Matches reports whether the term matches pod, assuming that the pod's namespace has no labels. Use
// [AffinityTerm.MatchesUnit] to take namespace labels into account.
func (t *AffinityTerm) Matches(pod *corev1.Pod) bool { return t.matches(pod, nil) }

// MatchesUnit reports whether the term matches u.
func (t *AffinityTerm) MatchesUnit(u *Unit) bool {
	return (u.marks == 0 || u.marks&t.marks == t.marks) && t.matches(u.Pod, u.namespace)
}

func (t *AffinityTerm) matches(pod *corev1.Pod, in *namespace) bool {
	inNamespace := slices.Contains(t.namespaces, pod.Namespace) || (t.labelled != nil && t.labelled.Matches(in.get()))
	return inNamespace && t.selector.Matches(labels.Set(pod.Labels))
}

// namespace holds the current labels of a namespace, shared by all its units.
type namespace struct {
	id     uint64 // differs for a recreated namespace
	labels atomic.Pointer[labels.Set]
}

func (n *namespace) get() labels.Set {
	if n == nil {
		return nil
	}
	if l := n.labels.Load(); l != nil {
		return *l
	}
	return nil
}

// terms holds the distinct terms of placed units that affect other units.
type terms struct {
	byID    map[uint64]*countedTerm
	list    []*AffinityTerm // nil if it must be rebuilt
	version uint64          // of the list
}

type countedTerm struct {
	term *AffinityTerm
	on   map[string]int // the units that have it, by target
}

func (t *terms) count(term *AffinityTerm, target string, by int) {
	c := t.byID[term.id]
	if c == nil {
		c = &countedTerm{term: term, on: make(map[string]int)}
		t.byID[term.id] = c
		t.list = nil
	}
	if add(c.on, target, by); len(c.on) == 0 {
		delete(t.byID, term.id)
		t.list = nil
	}
}

// all returns the terms, and a version that identifies the list.
func (t *terms) all() ([]*AffinityTerm, uint64) {
	if t.list == nil {
		t.list = make([]*AffinityTerm, 0, len(t.byID))
		for _, c := range t.byID {
			t.list = append(t.list, c.term)
		}
		t.version++
	}
	return t.list, t.version
}
