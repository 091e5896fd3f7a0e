package unitset

import (
	"cmp"
	"slices"

	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
)

// observeDomains adds the domains of the agents to the snapshot of a set that is spread.
func (r *reconciler) observeDomains(snap *snapshot, needs *agent.Needs) {
	spec := &snap.set.Spec
	if spec.Ordered || spec.PerAgent || !slices.ContainsFunc(snap.members, func(m *member) bool { return m.spread }) {
		return
	}

	agentLabels := map[string]labels.Set{}
	for _, m := range snap.members {
		if obj, exists := r.agents.Get("", m.status.Agent); exists && agentLabels[m.status.Agent] == nil {
			offer, _ := r.cfg.Offer(obj) // the scheduler reports the error
			agentLabels[m.status.Agent] = labels.Merge(offer.Labels, obj.GetLabels())
		}
	}

	for _, rule := range needs.Spread {
		domains := map[string]string{}
		for name, all := range agentLabels {
			if domains[name] = all[rule.Label]; rule.Label == "" {
				domains[name] = name
			}
		}
		snap.domains = append(snap.domains, domains)
	}
}

// spreadRemovals reorders the members that are missed equally, so that those in the most crowded domains go first. The scheduler cannot
// repair what a removal leaves behind.
//
// For each rule, it numbers the members of each domain, beginning with the one that stays longest, and sorts the highest numbers first.
// The first rule is applied last, so that the others break its ties.
func (a *assessment) spreadRemovals() {
	for _, domainOf := range slices.Backward(a.domains) {
		counts, numbers := map[string]int{}, map[*member]int{}
		number := func(match func(*member) bool) {
			for _, m := range slices.Backward(a.members) {
				uncounted := numbers[m] == 0 && m.active() && m.status.Agent != ""
				if uncounted && match(m) {
					domain := domainOf[m.status.Agent]
					counts[domain]++
					numbers[m] = counts[domain]
				}
			}
		}
		number(func(m *member) bool { return m.busy })
		number(func(m *member) bool { return a.updated(m) && m.available() && m.departure == stays })
		number(func(*member) bool { return true })
		slices.SortStableFunc(a.members, func(x, y *member) int { return cmp.Or(byLoss(x, y), cmp.Compare(numbers[y], numbers[x])) })
	}
}
