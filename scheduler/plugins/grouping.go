package plugins

import (
	"encoding/binary"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
	"github.com/keelson-dev/keelson/scheduler"
)

// encode serializes a part of a pod so that equal parts have equal encodings. An absent part encodes as empty.
func encode(spec corev1.PodSpec) string {
	b, err := spec.Marshal()
	if err != nil {
		return fmt.Sprint(spec) // pointers included: equal to nothing else
	}
	return string(b)
}

// alike yields each run of adjacent equivalent units once, with its length.
func alike(units []*scheduler.Unit) iter.Seq2[*scheduler.Unit, int64] {
	return func(yield func(*scheduler.Unit, int64) bool) {
		for len(units) > 0 {
			n := 1
			for n < len(units) && units[n].Alike(units[0]) {
				n++
			}
			if !yield(units[0], int64(n)) {
				return
			}
			units = units[n:]
		}
	}
}

// inDomain returns the contribution of the ith target of a snapshot to its domain, for the nth count of a plugin. If targets are grouped,
// it represents all targets of its group in that domain or, for hostnames, one target in each of several separate domains.
func inDomain(s *scheduler.Snapshot, i int, topologyKey, plugin string, n int, in func(*scheduler.Target) int64) (found, apart int64) {
	found, apart = s.Count(i, plugin, n, in), 1
	if topologyKey == corev1.LabelHostname {
		apart = s.Times(i)
	}
	return found / apart, apart
}

// appendDomain appends a target's domain. A domain that holds only this target is equivalent to others with as many pods.
func appendDomain(b []byte, t *scheduler.Target, topologyKey string, in func(*scheduler.Target) int64) []byte {
	domain, ok := t.Node.Labels[topologyKey]
	switch {
	case !ok:
		return append(b, '-')
	case topologyKey == corev1.LabelHostname:
		return strconv.AppendInt(b, in(t), 10)
	}
	return strconv.AppendQuote(b, domain)
}

// Group implements scheduler.Grouper.
func (NodeName) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{Unit: u.Pod.Spec.NodeName}, true
}

// Group implements scheduler.Grouper.
func (Unschedulable) Group(u *scheduler.Unit) (scheduler.Grouping, bool) { return Taints{}.Group(u) }

// Group implements scheduler.Grouper.
func (Taints) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	var b strings.Builder
	for i := range u.Pod.Spec.Tolerations {
		t := &u.Pod.Spec.Tolerations[i]
		for _, s := range []string{t.Key, string(t.Operator), t.Value, string(t.Effect)} {
			b.WriteString(s)
			b.WriteByte(0)
		}
	}
	return scheduler.Grouping{Unit: b.String()}, true
}

// Group implements scheduler.Grouper.
func (NodeAffinity) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{Unit: nodeDemands(&u.Pod.Spec)}, true
}

// nodeDemands returns the inputs of NodeMatches, and the preferred terms.
func nodeDemands(spec *corev1.PodSpec) string {
	if part := nodePart(spec); len(part.NodeSelector) > 0 || part.Affinity != nil {
		return encode(part)
	}
	return ""
}

func nodePart(spec *corev1.PodSpec) corev1.PodSpec {
	part := corev1.PodSpec{NodeSelector: spec.NodeSelector}
	if spec.Affinity != nil && spec.Affinity.NodeAffinity != nil {
		part.Affinity = &corev1.Affinity{NodeAffinity: spec.Affinity.NodeAffinity}
	}
	return part
}

// Group implements scheduler.Grouper.
func (Resources) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	r := &u.Requests
	b := make([]byte, 0, 48)
	for _, n := range [...]int64{r.MilliCPU, r.Memory, r.EphemeralStorage, r.Pods} {
		b = binary.AppendVarint(b, n)
	}
	if len(r.Others) > 0 {
		b = fmt.Append(b, r.Others)
	}
	return scheduler.Grouping{Unit: string(b)}, true
}

// Group implements scheduler.Grouper.
func (Ports) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	var b []byte
	for p := range controller.HostPorts(u.Pod) {
		b = fmt.Append(b, p)
	}
	return scheduler.Grouping{Unit: string(b)}, true
}

// Group implements scheduler.Grouper.
func (*VolumeRestrictions) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{}, !claimsVolumes(u.Pod)
}

// Group implements scheduler.Grouper.
func (*VolumeBinding) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{}, !claimsVolumes(u.Pod)
}

func claimsVolumes(pod *corev1.Pod) bool {
	return slices.ContainsFunc(pod.Spec.Volumes, func(v corev1.Volume) bool { return persistent.ClaimOf(pod, &v) != "" })
}

// Group implements scheduler.Grouper. Grouping is possible only for pods without ResourceClaims, which the plugin
// ignores.
func (*DynamicResources) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	return scheduler.Grouping{}, len(u.Pod.Spec.ResourceClaims) == 0
}

// Group implements scheduler.Grouper. Results depend on the number of pods that match each constraint in each topology
// domain.
func (Spread) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	pod := u.Pod
	if len(pod.Spec.TopologySpreadConstraints) == 0 {
		owner := metav1.GetControllerOfNoCopy(u.Object)
		if owner == nil {
			return scheduler.Grouping{ScoreOnly: true, Unit: "alone"}, true
		}
		in := func(t *scheduler.Target) int64 { return siblings(t, owner) }
		return scheduler.Grouping{ScoreOnly: true, Siblings: true, Labels: []string{corev1.LabelTopologyZone}, Counts: []func(*scheduler.Target) int64{in}, Target: func(t *scheduler.Target) string {
			if n := in(t); n > 0 {
				return strconv.FormatInt(n, 10)
			}
			return ""
		}}, true
	}
	constraints := make([]constraint, len(pod.Spec.TopologySpreadConstraints))
	peers := &scheduler.Peers{}
	part := nodePart(&pod.Spec)
	part.Tolerations, part.TopologySpreadConstraints = pod.Spec.Tolerations, slices.Clone(pod.Spec.TopologySpreadConstraints)
	unit := append([]byte(pod.Namespace), 0)
	for i := range constraints {
		tsc := &part.TopologySpreadConstraints[i]
		selector, err := spreadSelector(pod, tsc)
		if err != nil {
			return scheduler.Grouping{}, false
		}
		constraints[i] = newConstraint(u, tsc, selector)
		unit = strconv.AppendInt(unit, constraints[i].self, 10)
		peers.Terms = append(peers.Terms, constraints[i].about)
		tsc.LabelSelector, tsc.MatchLabelKeys = selector, nil
	}
	unit = append(unit, encode(part)...)
	for i := range constraints { // which pods they match matters only on targets that have some
		part.TopologySpreadConstraints[i].LabelSelector = nil
	}
	peers.Unit = encode(part)
	prefers := !slices.ContainsFunc(constraints, func(k constraint) bool { return k.hard })
	out := scheduler.Grouping{ScoreOnly: prefers, Unit: string(unit), Peers: peers, Target: func(t *scheduler.Target) string {
		var b []byte
		for i := range constraints {
			takesPart := counts(pod, t.Node, &pod.Spec.TopologySpreadConstraints[i])
			b = strconv.AppendBool(appendDomain(b, t, constraints[i].key, constraints[i].in), takesPart)
		}
		return string(b)
	}}
	for i := range constraints {
		out.Counts = append(out.Counts, constraints[i].in)
	}
	return out, true
}

// Group implements scheduler.Grouper. Results depend on the number of pods that match each term in each topology
// domain, and on the scheduled pods whose anti-affinity excludes this pod.
func (PodAffinity) Group(u *scheduler.Unit) (scheduler.Grouping, bool) {
	own := termsOf(u)
	terms := own.all()
	out := scheduler.Grouping{ScoreOnly: len(own.affinity)+len(own.anti) == 0, Peers: &scheduler.Peers{}}
	var unit []byte
	for _, n := range terms {
		unit = strconv.AppendBool(unit, n.self)
		out.Counts = append(out.Counts, n.in)
		out.Peers.Terms = append(out.Peers.Terms, n.terms[0]) // the others of n have to match too
		out.Peers.Unit += n.key + " "
	}
	if len(terms) > 0 {
		a := corev1.Affinity{PodAffinity: u.Pod.Spec.Affinity.PodAffinity, PodAntiAffinity: u.Pod.Spec.Affinity.PodAntiAffinity}
		unit = append(append(append(unit, u.Pod.Namespace...), 0), encode(corev1.PodSpec{Affinity: &a})...)
	}
	keys := own.keys()
	for _, key := range keys {
		out.Counts = append(out.Counts, func(t *scheduler.Target) int64 { return draws(t, u)[key] })
	}
	out.Unit = string(unit)
	out.Target = func(t *scheduler.Target) string {
		var b []byte
		for _, n := range terms {
			b = append(appendDomain(b, t, n.key, n.in), ' ')
		}
		if closed := closes(t, u); len(closed) > 0 {
			b = fmt.Append(b, slices.Sorted(maps.Keys(closed)))
		}
		drawn := draws(t, u)
		for _, key := range keys {
			delete(drawn, key)
		}
		if len(drawn) > 0 {
			b = fmt.Append(b, drawn)
		}
		return string(b)
	}
	return out, true
}
