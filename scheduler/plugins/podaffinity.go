package plugins

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/scheduler"
)

// PodAffinity keeps pods near to or away from other pods, as the required terms of their affinity and anti-affinity
// say, the anti-affinity of pods that are already placed included; preferred terms count in the score, those of placed pods too.
type PodAffinity struct{ podsOnly }

// Name implements scheduler.Plugin.
func (PodAffinity) Name() string { return "InterPodAffinity" }

// Requeue implements scheduler.Requeuer. A pod that is placed helps only those that have affinity to it.
func (PodAffinity) Requeue(u *scheduler.Unit, e scheduler.Event) bool {
	switch {
	case e.Kind != scheduler.UnitChanged:
		return true
	case e.Was != nil:
		return !e.Was.Alike(e.Unit)
	}
	return slices.ContainsFunc(u.Preferences, func(t scheduler.WeightedTerm) bool { return t.MatchesUnit(e.Unit) })
}

// Weight implements scheduler.Weigher.
func (PodAffinity) Weight() int64 { return 2 }

// Inform implements scheduler.Informed: terms select namespaces by label, and the scheduler knows the labels by this.
func (PodAffinity) Inform(m *controller.Manager, _ func()) { controller.InformerFor(m, kind.Namespace) }

// near is how many placed pods there are that terms with one topology key are about, in each domain and in all.
type near struct {
	key     string
	terms   []scheduler.AffinityTerm // a pod has to match all
	domains map[string]int64
	all     int64
	self    bool // the pod matches its own terms: the first of a group may go anywhere
	weight  int64
}

func newNear(u *scheduler.Unit, key string, weight int64, terms ...scheduler.AffinityTerm) near {
	n := near{key: key, terms: terms, weight: weight}
	n.self = n.about(u)
	return n
}

func (n *near) about(u *scheduler.Unit) bool {
	for i := range n.terms {
		if !n.terms[i].MatchesUnit(u) {
			return false
		}
	}
	return true
}

// in counts the pods of a target that the terms are about.
func (n *near) in(t *scheduler.Target) (found int64) {
	for u, times := range alike(t.Units) {
		if n.about(u) {
			found += times
		}
	}
	return found
}

type podAffinityState struct {
	affinity, anti, preferred []near

	// What the terms of placed pods say about this one, by topology key and domain: how many keep it out, and how much they want it there.
	closed, drawn map[string]map[string]int64
}

// PreFilter finds the domains of every term.
func (PodAffinity) PreFilter(c *scheduler.Cycle) *scheduler.Verdict {
	s := termsOf(c.Unit)
	for i, n := range s.all() {
		n.find(c.Snapshot, i)
	}
	keys := s.keys()
	s.closed, s.drawn = make(map[string]map[string]int64), make(map[string]map[string]int64)
	for i, t := range c.Snapshot.Targets {
		collect(s.closed, t, closes(t, c.Unit), 1)
		drawn := draws(t, c.Unit)
		for j, key := range keys { // where many targets are grouped that differ in this
			if _, ok := t.Node.Labels[key]; ok {
				sum := c.Snapshot.Count(i, PodAffinity{}.Name(), len(s.all())+j, func(*scheduler.Target) int64 { return drawn[key] })
				collect(s.drawn, t, map[string]int64{key: sum}, 1)
				delete(drawn, key)
			}
		}
		collect(s.drawn, t, drawn, c.Snapshot.Times(i))
	}
	scheduler.Save(c, s)
	return nil
}

// keys are the topology keys of the pod's own terms, but for that of hostnames. Those of its siblings have the same.
func (s *podAffinityState) keys() (out []string) {
	for _, n := range s.all() {
		if n.key != corev1.LabelHostname && !slices.Contains(out, n.key) {
			out = append(out, n.key)
		}
	}
	return out
}

// collect adds what a target's pods say, by topology key, to its domains. The target stands for as many that are alike.
func collect(to map[string]map[string]int64, t *scheduler.Target, said map[string]int64, times int64) {
	for key, n := range said {
		if to[key] == nil {
			to[key] = make(map[string]int64)
		}
		if key != corev1.LabelHostname {
			n *= times
		}
		to[key][t.Node.Labels[key]] += n
	}
}

// all are the terms in an order that Group and PreFilter share.
func (s *podAffinityState) all() (out []*near) {
	for _, terms := range [][]near{s.affinity, s.anti, s.preferred} {
		for i := range terms {
			out = append(out, &terms[i])
		}
	}
	return out
}

// termsOf are a pod's terms, before they are looked for. One pod has to match all required terms of its affinity, so that each of them is about the same.
func termsOf(u *scheduler.Unit) (s podAffinityState) {
	a := u.Pod.Spec.Affinity
	if a != nil && a.PodAffinity != nil {
		var terms []scheduler.AffinityTerm
		for i := range a.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution {
			terms = append(terms, scheduler.NewAffinityTerm(u.Pod, &a.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution[i]))
		}
		for _, t := range terms {
			s.affinity = append(s.affinity, newNear(u, t.TopologyKey, 0, terms...))
		}
		s.prefer(u, a.PodAffinity.PreferredDuringSchedulingIgnoredDuringExecution, 1)
	}
	if a != nil && a.PodAntiAffinity != nil {
		for i := range a.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution {
			t := scheduler.NewAffinityTerm(u.Pod, &a.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution[i])
			s.anti = append(s.anti, newNear(u, t.TopologyKey, 0, t))
		}
		s.prefer(u, a.PodAntiAffinity.PreferredDuringSchedulingIgnoredDuringExecution, -1)
	}
	return s
}

func (s *podAffinityState) prefer(u *scheduler.Unit, terms []corev1.WeightedPodAffinityTerm, sign int64) {
	for i := range terms {
		t := scheduler.NewAffinityTerm(u.Pod, &terms[i].PodAffinityTerm)
		s.preferred = append(s.preferred, newNear(u, t.TopologyKey, sign*int64(terms[i].Weight), t))
	}
}

// find counts the pods that the terms, the ith of all, are about.
func (n *near) find(s *scheduler.Snapshot, i int) {
	n.domains = make(map[string]int64)
	for j, t := range s.Targets {
		domain, ok := t.Node.Labels[n.key]
		if !ok {
			continue
		}
		if found, apart := inDomain(s, j, n.key, PodAffinity{}.Name(), i, n.in); found > 0 {
			n.domains[domain] += found
			n.all += found * apart
		}
	}
}

// closes counts, by topology key, the anti-affinity terms of a target's pods that keep another pod out of the target's domain.
func closes(t *scheduler.Target, pod *scheduler.Unit) (out map[string]int64) {
	for u, times := range alike(t.Units) {
		for i := range u.AntiAffinity {
			out = say(out, t, &u.AntiAffinity[i], pod, times)
		}
	}
	return out
}

// draws adds up, by topology key, how much a target's pods want another pod in the target's domain.
func draws(t *scheduler.Target, pod *scheduler.Unit) (out map[string]int64) {
	for u, times := range alike(t.Units) {
		for i := range u.Preferences {
			out = say(out, t, &u.Preferences[i].AffinityTerm, pod, times*u.Preferences[i].Weight)
		}
	}
	return out
}

func say(said map[string]int64, t *scheduler.Target, term *scheduler.AffinityTerm, pod *scheduler.Unit, n int64) map[string]int64 {
	if !term.MatchesUnit(pod) {
		return said
	}
	if _, ok := t.Node.Labels[term.TopologyKey]; !ok {
		return said
	}
	if said == nil {
		said = make(map[string]int64)
	}
	said[term.TopologyKey] += n
	return said
}

// Filter implements scheduler.Filter.
func (PodAffinity) Filter(c *scheduler.Cycle, t *scheduler.Target) *scheduler.Verdict {
	s, _ := scheduler.Load[podAffinityState](c)
	if !s.nearEnough(c, t) {
		return scheduler.RejectForGood("node(s) didn't match pod affinity rules")
	}
	for _, n := range s.anti {
		if domain, ok := t.Node.Labels[n.key]; ok && n.domains[domain]+difference(c, t, n.in) > 0 {
			return scheduler.Reject("node(s) didn't match pod anti-affinity rules")
		}
	}
	if s.closedTo(c, t) {
		return scheduler.Reject("node(s) didn't satisfy existing pods anti-affinity rules")
	}
	return nil
}

// nearEnough says whether the pods that the affinity wants are in each of the target's domains, or are nowhere and the pod is the first of them.
func (s *podAffinityState) nearEnough(c *scheduler.Cycle, t *scheduler.Target) bool {
	here, anywhere := true, false
	for _, n := range s.affinity {
		domain, ok := t.Node.Labels[n.key]
		if !ok {
			return false
		}
		more := difference(c, t, n.in)
		here = here && n.domains[domain]+more > 0
		anywhere = anywhere || n.all+more > 0
	}
	return here || !anywhere && s.affinity[0].self
}

func (s *podAffinityState) closedTo(c *scheduler.Cycle, t *scheduler.Target) bool {
	var more map[string]int64 // as in difference
	if seen, ok := c.Snapshot.Target(t.Name); ok && seen != t {
		more = make(map[string]int64)
		for key, n := range closes(t, c.Unit) {
			more[key] += n
		}
		for key, n := range closes(seen, c.Unit) {
			more[key] -= n
		}
	}
	for key, domains := range s.closed {
		if domain, ok := t.Node.Labels[key]; ok && domains[domain]+more[key] > 0 {
			return true
		}
		delete(more, key)
	}
	for _, n := range more { // of keys that no placed pod uses
		if n > 0 {
			return true
		}
	}
	return false
}

// Score adds the weights of preferred terms, for each pod they find in the target's domain, and those that the terms of pods there have for this one.
func (PodAffinity) Score(c *scheduler.Cycle, t *scheduler.Target) int64 {
	s, _ := scheduler.Load[podAffinityState](c)
	var sum int64
	for _, n := range s.preferred {
		if domain, ok := t.Node.Labels[n.key]; ok {
			sum += n.weight * n.domains[domain]
		}
	}
	for key, domains := range s.drawn {
		if domain, ok := t.Node.Labels[key]; ok {
			sum += domains[domain]
		}
	}
	return sum
}

// Normalize maps the range of sums to 0..100, as sums may be negative.
func (PodAffinity) Normalize(_ *scheduler.Cycle, scores []int64) {
	least, most := scores[0], scores[0]
	for _, v := range scores {
		least, most = min(least, v), max(most, v)
	}
	for i, v := range scores {
		if most == least {
			scores[i] = 0
			continue
		}
		scores[i] = (v - least) * scheduler.MaxScore / (most - least)
	}
}
