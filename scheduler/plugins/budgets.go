package plugins

import (
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/scheduler"
)

// budgets indexes disruption budgets by the units that they can select.
type budgets map[budgetScope][]*budget

// budgetScope is either the namespace of PodDisruptionBudgets, or a key of Preemption.UnitBudgets.
type budgetScope struct {
	namespace string
	key       string
}

func scopeOf(u *scheduler.Unit) budgetScope {
	if u.Budget != "" {
		return budgetScope{key: u.Budget}
	}
	return budgetScope{namespace: u.Pod.Namespace}
}

type budget struct {
	selector  labels.Selector
	disrupted map[string]metav1.Time // pods that it has counted already
	allowed   int32
}

// tally counts evictions by budget.
type tally map[*budget]int32

func readBudgets(list []*policyv1.PodDisruptionBudget) budgets {
	out := make(budgets)
	for _, b := range list {
		if selector, err := metav1.LabelSelectorAsSelector(b.Spec.Selector); err == nil { // or it selects nothing
			scope := budgetScope{namespace: b.Namespace}
			out[scope] = append(out[scope], &budget{selector, b.Status.DisruptedPods, b.Status.DisruptionsAllowed})
		}
	}
	return out
}

// addKeyed adds the budgets of Preemption.UnitBudgets.
func (b budgets) addKeyed(allowed map[string]int32) {
	for key, n := range allowed {
		b[budgetScope{key: key}] = []*budget{{selector: labels.Everything(), allowed: n}}
	}
}

// violations adds the evictions of units to taken, and returns how many of them exceed a budget.
func (b budgets) violations(units []*scheduler.Unit, taken tally) (n int) {
	if len(b) == 0 {
		return 0
	}
	for _, u := range units {
		exceeds := false
		for _, budget := range b[scopeOf(u)] {
			if _, counted := budget.disrupted[u.Pod.Name]; counted || !budget.selector.Matches(labels.Set(u.Pod.Labels)) {
				continue
			}
			taken[budget]++
			exceeds = exceeds || taken[budget] > budget.allowed
		}
		if exceeds {
			n++
		}
	}
	return n
}

// spend reduces the budgets by the evictions of units.
func (b budgets) spend(units []*scheduler.Unit) {
	taken := tally{}
	b.violations(units, taken)
	for budget, n := range taken {
		budget.allowed -= n
	}
}
