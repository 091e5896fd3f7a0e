package plugins

import (
	"cmp"
	"hash/fnv"
	"math"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/scheduler"
)

// Preemption makes an unschedulable pod fit by evicting lower-priority pods. It evicts no more pods than necessary and
// chooses the node where this is least disruptive. It avoids violating PodDisruptionBudgets if other victims suffice.
type Preemption struct {
	podsOnly

	// Budgets returns the PodDisruptionBudgets to respect. If it is nil and the units are pods, those in the cluster
	// are used.
	Budgets func() []*policyv1.PodDisruptionBudget

	cluster *controller.Informer[*policyv1.PodDisruptionBudget] // nil: none
}

// Inform implements scheduler.Informed.
func (p *Preemption) Inform(m *controller.Manager, _ func()) {
	if p.Budgets == nil {
		p.cluster = controller.InformerFor(m, kind.PodDisruptionBudget)
	}
}

// Name implements scheduler.Plugin.
func (*Preemption) Name() string { return "DefaultPreemption" }

// BorrowsRejected implements scheduler.Borrower.
func (*Preemption) BorrowsRejected() {}

// How many nodes are compared on which others can make room: as many as a tenth of all, and not fewer than a hundred. Source: kube-scheduler's defaults for
// minCandidateNodesPercentage and minCandidateNodesAbsolute.
const (
	minCandidatesShare = 10 // one of so many
	minCandidates      = 100
)

// Why others can't make room.
var (
	noHelp    = scheduler.RejectForGood("Preemption is not helpful for scheduling")
	noVictims = scheduler.RejectForGood("No preemption victims found for incoming pod")
)

// Preempt implements scheduler.Preemptor.
func (p *Preemption) Preempt(c *scheduler.Cycle, rejected map[string]*scheduler.Verdict) *scheduler.Nomination {
	if why := ineligible(c, rejected[c.Nominated]); why != "" {
		return &scheduler.Nomination{Refused: why}
	}
	var protected budgets
	switch {
	case p.Budgets != nil:
		protected = readBudgets(p.Budgets())
	case p.cluster != nil:
		protected = readBudgets(p.cluster.List())
	}
	all := c.Snapshot.Targets
	enough := max(minCandidates, len(all)/minCandidatesShare)
	out := &scheduler.Nomination{Options: make(map[string]scheduler.Victims, min(enough, len(all))), Rejected: make(map[string]*scheduler.Verdict)}
	harmless := false // one of the options violates no budget
	var found []*room // in the order in which they were looked at
	for i, start := 0, offset(c.Unit, len(all)); i < len(all) && !(harmless && len(found) >= enough); i++ {
		t := all[(start+i)%len(all)]
		r := scheduler.Recall[room](c, t)
		if r.on == nil {
			r.ask(c, t, rejected[t.Name])
		}
		if r.why == nil {
			r.why = r.find(c, protected)
		}
		if r.why != nil {
			out.Rejected[t.Name] = r.why
			continue
		}
		harmless = harmless || r.victims.Violations == 0
		out.Options[t.Name] = r.victims
		found = append(found, r)
	}
	left, v := c.Review(out.Options)
	if v != nil {
		return &scheduler.Nomination{Refused: v.Reason}
	}
	out.Options = left
	var least harm
	for _, r := range found {
		victims := left[r.on.Name]
		if len(victims.Units) == 0 {
			continue
		}
		does := r.harm
		if victims.Violations != r.victims.Violations || !slices.Equal(victims.Units, r.victims.Units) {
			does = harmOf(&victims)
		}
		if out.Target == "" || does.compare(&least) < 0 {
			out.Target, least = r.on.Name, does
		}
	}
	return out
}

// ineligible says why a unit may not push out others, at all or while those leave that it pushed out before.
func ineligible(c *scheduler.Cycle, nominated *scheduler.Verdict) string {
	if p := c.Unit.Pod.Spec.PreemptionPolicy; p != nil && *p == corev1.PreemptNever {
		return "not eligible due to preemptionPolicy=Never."
	}
	t, ok := c.Snapshot.Target(c.Nominated)
	if !ok || nominated != nil && nominated.Code == scheduler.Unresolvable {
		return "" // the room there is of no use
	}
	for _, u := range t.Units {
		if u.Priority() < c.Unit.Priority() && preempted(u) {
			return "not eligible due to a terminating pod on the nominated node."
		}
	}
	return ""
}

// stopping reports whether a unit of a custom kind is leaving its target. Such a unit is the preferred victim: a custom kind does not
// store its nomination, so a scheduler that restarts would otherwise evict a second unit.
func stopping(u *scheduler.Unit) bool {
	return !isPod(u) && (u.Pod.DeletionTimestamp != nil || u.Object.GetDeletionTimestamp() != nil)
}

func running(u *scheduler.Unit) bool { return !stopping(u) }

// preempted says whether a unit is on its way out for another one. Own kinds have no condition that says for what they go.
func preempted(u *scheduler.Unit) bool {
	if !isPod(u) || u.Object.GetDeletionTimestamp() == nil {
		return stopping(u)
	}
	return slices.ContainsFunc(u.Pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.DisruptionTarget && c.Status == corev1.ConditionTrue && c.Reason == corev1.PodReasonPreemptionByScheduler
	})
}

// room is what is known of a target for units that are alike and of one priority.
type room struct {
	on   *scheduler.Target  // nil: nothing is known
	why  *scheduler.Verdict // it does not help if others leave; nil: it does
	less []*scheduler.Unit  // who is less important, the most important first
	rest *scheduler.Target  // without them

	// Who of them has to leave, when budgets protected these. No victims: nobody has asked yet.
	protected []*scheduler.Unit
	victims   scheduler.Victims
	harm      harm
}

// ask finds out whether it helps if all leave that are less important.
func (r *room) ask(c *scheduler.Cycle, t *scheduler.Target, rejected *scheduler.Verdict) {
	r.on = t
	if rejected == nil || rejected.Code != scheduler.Unschedulable {
		r.why = noHelp
		return
	}
	priority := c.Unit.Priority()
	stays := func(u *scheduler.Unit) bool { return u.Priority() >= priority || !u.Evictable() }
	for _, u := range t.Units {
		if !stays(u) {
			r.less = append(r.less, u)
		}
	}
	if len(r.less) == 0 {
		r.why = noVictims
		return
	}
	slices.SortFunc(r.less, byImportance)
	r.rest = t.Keep(stays)
	r.why = c.Fits(r.rest)
}

// find finds the units that have to leave so that the cycle's unit fits: all that are less important have left, and come back one by one, the protected and
// the important first, as long as it still fits.
func (r *room) find(c *scheduler.Cycle, budgets budgets) *scheduler.Verdict {
	protected, others := budgets.split(r.less)
	if len(r.victims.Units) > 0 && slices.Equal(protected, r.protected) {
		return nil
	}
	back := slices.Concat(protected, others)
	if slices.ContainsFunc(back, stopping) {
		last := slices.DeleteFunc(slices.Clone(back), running)
		back = append(slices.DeleteFunc(back, stopping), last...)
	}
	leave, rest := r.leave(c, back, true)
	if c.Fits(rest) != nil {
		leave, _ = r.leave(c, back, false)
	}
	if len(leave) == 0 { // a stage that changed its mind
		return noVictims
	}
	out := scheduler.Victims{Units: leave}
	for _, u := range leave {
		if slices.Contains(protected, u) {
			out.Violations++
		}
	}
	slices.SortFunc(out.Units, byImportance)
	r.protected, r.victims, r.harm = protected, out, harmOf(&out)
	return nil
}

// leave gives those who can't come back, and the target with the others. If free resources are taken to be all that matters to those who can, most filters
// need not be asked about each: it is right if the unit fits in the end, since it does not fit any worse with fewer others.
func (r *room) leave(c *scheduler.Cycle, units []*scheduler.Unit, resourcesMatter bool) (leave []*scheduler.Unit, rest *scheduler.Target) {
	rest = r.rest
	for _, u := range units {
		back := rest.With(u)
		if resourcesMatter && (Resources{}).Filter(c, back) == nil || c.Fits(back) == nil {
			rest = back
		} else {
			leave = append(leave, u)
		}
	}
	return leave, rest
}

// byImportance puts the higher priority first, and then what has run for longer.
func byImportance(a, b *scheduler.Unit) int {
	return cmp.Or(cmp.Compare(b.Priority(), a.Priority()), started(a).Compare(started(b)), strings.Compare(a.Key().Name, b.Key().Name))
}

// started is in the far future for what has not started: nothing is lost with it.
func started(u *scheduler.Unit) time.Time {
	if at := u.Pod.Status.StartTime; at != nil {
		return at.Time
	}
	return time.Unix(math.MaxInt32, 0)
}

// harm is what a choice of victims does. Source: the order of criteria is kube-scheduler's.
type harm struct {
	evicts     int // 0 if all victims are stopping already, else 1
	violations int
	priority   int32 // the highest
	sum        int64 // of priorities
	units      int
	started    time.Time // the first of those with the highest priority
}

func harmOf(v *scheduler.Victims) harm {
	// The first is of the highest priority, and of those the one that has run for the longest.
	h := harm{violations: v.Violations, priority: v.Units[0].Priority(), units: len(v.Units), started: started(v.Units[0])}
	for _, u := range v.Units {
		h.sum += int64(u.Priority()) - math.MinInt32 // so that more of them are more, whatever their priority
		if running(u) {
			h.evicts = 1
		}
	}
	return h
}

// compare gives less than 0 if h does less than other.
func (h *harm) compare(other *harm) int {
	return cmp.Or(
		cmp.Compare(h.evicts, other.evicts),
		cmp.Compare(h.violations, other.violations),
		cmp.Compare(h.priority, other.priority),
		cmp.Compare(h.sum, other.sum),
		cmp.Compare(h.units, other.units),
		other.started.Compare(h.started),
	)
}

// offset is the first target that a unit looks at, so that not all push out others on the same ones.
func offset(u *scheduler.Unit, n int) int {
	if n == 0 {
		return 0
	}
	h := fnv.New32a()
	_, _ = h.Write([]byte(u.Object.GetUID()))
	return int(h.Sum32() % uint32(n))
}

// budgets are PodDisruptionBudgets by namespace.
type budgets map[string][]budget

type budget struct {
	selector labels.Selector
	status   *policyv1.PodDisruptionBudgetStatus
}

func readBudgets(list []*policyv1.PodDisruptionBudget) budgets {
	out := make(budgets)
	for _, b := range list {
		if selector, err := metav1.LabelSelectorAsSelector(b.Spec.Selector); err == nil { // or it selects nothing
			out[b.Namespace] = append(out[b.Namespace], budget{selector, &b.Status})
		}
	}
	return out
}

// split tells the units that may not be disrupted, after those before them have been, from the others.
func (b budgets) split(units []*scheduler.Unit) (protected, others []*scheduler.Unit) {
	if len(b) == 0 {
		return nil, units
	}
	taken := make(map[*policyv1.PodDisruptionBudgetStatus]int32)
	for _, u := range units {
		allowed := true
		for _, budget := range b[u.Pod.Namespace] {
			if _, counted := budget.status.DisruptedPods[u.Pod.Name]; counted || !budget.selector.Matches(labels.Set(u.Pod.Labels)) {
				continue
			}
			taken[budget.status]++
			allowed = allowed && taken[budget.status] <= budget.status.DisruptionsAllowed
		}
		if allowed {
			others = append(others, u)
		} else {
			protected = append(protected, u)
		}
	}
	return protected, others
}
