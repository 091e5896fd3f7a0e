package unitset

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/evidence"
)

// verdict is how the template of a rollout compares with the stable one. It is asGood, worse, or not yet known for one of four reasons.
type verdict int

const (
	asGood verdict = iota

	// awaitsProof means that no updated unit serves. The limits of the rollout bound what the template can cost.
	awaitsProof

	// awaitsRequests means that requests will decide. No further old unit that serves is replaced meanwhile, and the template does not
	// become stable.
	awaitsRequests

	// awaitsSignOfLife means that casualties would take up the whole budget if the silent agents were lost. It has the same effect.
	awaitsSignOfLife

	// awaitsAgents means that casualties take up the whole budget. The rollout is halted, and the set keeps its size with stable units.
	awaitsAgents

	// worse means that the template fails more requests. Its units give way to stable ones.
	worse
)

// leavesBudget reports whether the rollout can do without its casualties and its silent agents.
func (v verdict) leavesBudget() bool { return v != awaitsSignOfLife && v != awaitsAgents && v != worse }

// facts is the input of judge.
type facts struct {
	ruling   ruling
	requests evidence.Answer
	unserved bool // see evidence.Verdict
	unheard  bool // the leader is so new that reports about the rollout may have yet to reach it
	alone    bool // no stable unit takes requests, so there is nothing to compare with

	trusted bool // see plan.trusts
	untried bool // see plan.untried

	casualties, suspects, budget int32
}

// judge is called for each plan of a rollout, so a template that has passed its proof can still be stopped.
func judge(f facts) verdict {
	byRequests := !f.ruling.overruled && !f.ruling.optedOut
	comparisonPending := !f.alone && (f.requests == evidence.NotYetKnown || f.unheard)
	lacksEvidence := comparisonPending || f.unserved
	switch {
	case byRequests && (f.ruling.worse != "" || f.requests == evidence.Worse):
		return worse
	case f.casualties > 0 && f.casualties >= f.budget:
		return awaitsAgents
	case f.suspects > 0 && f.casualties+f.suspects >= f.budget:
		return awaitsSignOfLife
	case byRequests && !f.trusted && lacksEvidence:
		return awaitsRequests
	case f.untried:
		return awaitsProof
	}
	return asGood
}

// ruling is the stored state of a set's current rollout. It consists of a condition and annotations, which members and clients of earlier
// releases keep, unlike a field. Such a member also keeps the condition when it begins another rollout, so the message includes the
// revision.
type ruling struct {
	worse               string // the evidence, if the template was found to be worse
	overruled, optedOut bool
}

// reasonUnserved is the reason of the condition TemplateAccepted while that is unknown. It tells the next leader that the set has traffic.
const reasonUnserved = "NoRequestServed"

// overruledPrefix precedes the evidence in the condition TemplateAccepted, if the template had been found to be worse.
const overruledPrefix = "it was told to continue, although "

func revisionPrefix(s *status) string { return fmt.Sprintf("revision %d: ", s.Revision) }

// rulingOf reads a set whose latest status, with its current template, is s.
func rulingOf(set *set, s *status) ruling {
	if s.Progress == nil {
		return ruling{}
	}
	r := ruling{
		overruled: set.Annotations[agentapi.ContinueAnnotation] == strconv.FormatInt(s.Revision, 10),
		optedOut:  set.Annotations[agentapi.JudgeRequestsAnnotation] == "false",
	}
	switch reason, text := storedVerdict(s); {
	case reason == agentapi.Overruled:
		r.overruled = true
	case reason == agentapi.Worse && !r.overruled && !r.optedOut:
		r.worse = text
	}
	return r
}

// storedVerdict returns the reason and the evidence of the condition TemplateAccepted, if that is about the current revision.
func storedVerdict(s *status) (reason, text string) {
	c := meta.FindStatusCondition(s.Conditions, agentapi.TemplateAccepted)
	if c == nil || !strings.HasPrefix(c.Message, revisionPrefix(s)) {
		return "", ""
	}
	return c.Reason, strings.TrimPrefix(c.Message, revisionPrefix(s))
}

// goalOf returns a set with the template that its units are to get, which is the stable one if its own is worse.
func goalOf(stored *set) *set {
	if !meta.IsStatusConditionFalse(stored.Status.Conditions, agentapi.TemplateAccepted) {
		return stored
	}
	s := recordRevision(stored)
	if rulingOf(stored, &s).worse == "" {
		return stored
	}
	goal := *stored
	goal.Spec.Template = stableOf(&s).Template
	return &goal
}

// judgeTemplate collects the facts, and tells the policies what follows from the verdict.
func (p *plan) judgeTemplate() {
	p.rememberProven()
	if !p.hasPassed() && p.provenByWork() {
		p.status.Progress.AvailableReplicas = 1
	}
	p.markUnproven()
	p.findCasualties()
	p.untried = p.status.Progress != nil && !slices.ContainsFunc(p.members, p.provesTemplate) && !p.createdSuspended()
	alone := !slices.ContainsFunc(p.members, p.isBaseline)
	p.verdict = judge(facts{
		ruling: p.ruling, requests: p.requests.Answer, unheard: p.unheard(), trusted: p.trusts(p.current.Hash), untried: p.untried,
		casualties: int32(len(p.status.Casualties)), suspects: count(p.members, (*member).suspect), budget: p.casualtyBudget(),
		alone: alone, unserved: p.requests.Unserved,
	})
	p.storeVerdict()
	p.halted = p.set.Spec.Paused || p.exceeded() || p.verdict == awaitsAgents || p.verdict == worse
	switch {
	case p.ruling.worse != "": // no unit is rolled back before the verdict is stored
		p.current, p.halted, p.untried = p.stable, false, false
	case !p.halted:
		p.yields = p.holdsUpDrain()
		p.halted = p.yields
	}
	if p.verdict == awaitsRequests && (alone || !p.halted) { // otherwise time alone would change nothing
		p.wake(p.requests.Recheck)
	}
}

// awaitsTraffic reports whether a rollout lacks only requests, which is not its fault. One that holds up a drain has to yield all the same.
func (p *plan) awaitsTraffic() bool {
	return p.verdict == awaitsRequests && p.requests.Blameless && !p.untried && p.hasPassed() && !p.drainsToStable()
}

// isBaseline reports whether gateways can compare the current template with a unit.
func (p *plan) isBaseline(m *member) bool {
	return m.hash == p.stable.Hash && m.active() && (p.up(m) || takesRequests(m.status, p.now))
}

// matchesSpec is like updated, but for the status, in which a worse template is still the current one.
func (p *plan) matchesSpec(m *member) bool {
	if p.ruling.worse == "" {
		return p.updated(m)
	}
	return m.hash == p.status.History[len(p.status.History)-1].Hash
}

// unheard reports whether a rollout began under another leader, whose evidence is lost, and no report can have replaced that yet.
func (p *plan) unheard() bool {
	compared := p.status.Progress != nil && baselineOf(&p.status, p.members).Hash != p.current.Hash
	if !compared || !p.began().Before(p.started.Truncate(time.Second)) {
		return false
	}
	left := evidence.ReportLag - p.now.Sub(p.started)
	p.wake(left)
	return left > 0
}

// storeVerdict maintains the condition TemplateAccepted, and Progress.FailedAgent, which also halts a leader of an earlier release.
func (p *plan) storeVerdict() {
	s := &p.status
	stored, text := storedVerdict(s)
	switch {
	case p.ruling.overruled:
		p.resumes = p.resumes || stored != agentapi.Overruled
		if stored == agentapi.Worse {
			text = overruledPrefix + text
		} else if stored != agentapi.Overruled {
			text = "it was told to continue"
		}
		p.setCondition(agentapi.TemplateAccepted, metav1.ConditionTrue, agentapi.Overruled, revisionPrefix(s)+text)
	case p.verdict != worse && p.requests.Unserved && !p.trusts(p.current.Hash):
		text = revisionPrefix(s) + "it has yet to serve a request"
		p.setCondition(agentapi.TemplateAccepted, metav1.ConditionUnknown, reasonUnserved, text)
	case p.verdict != worse:
		p.resumes = p.resumes || stored == agentapi.Worse
		meta.RemoveStatusCondition(&s.Conditions, agentapi.TemplateAccepted)
	case stored != agentapi.Worse:
		p.setCondition(agentapi.TemplateAccepted, metav1.ConditionFalse, agentapi.Worse, revisionPrefix(s)+p.requests.Text)
		s.History[len(s.History)-1].Proven = false
		p.stable = new(*baselineOf(s, p.members)) // if the set had none, this one has now proven better
		s.StableRevision = p.stable.Number
	}
	if s.Progress == nil {
		return
	}
	s.Progress.FailedAgent = ""
	if p.verdict == awaitsAgents && !p.set.Spec.Paused {
		s.Progress.FailedAgent = s.Casualties[0].Agent
	}
	if p.resumes {
		s.Progress.Time = nil
	}
}

// retainUnits marks the units that the verdict keeps from being replaced. The set can still shrink, so it marks no more than it wants,
// beginning with those that would be missed most.
func (p *plan) retainUnits() {
	var retains func(*member) bool
	switch takesRequests := func(m *member) bool { return p.updated(m) && (m.ready() || m.asleep()) }; {
	case p.ruling.worse != "":
		retains = (*member).heldByData
	case p.verdict == awaitsSignOfLife && !p.halted:
		retains = p.up
	case p.verdict == awaitsRequests && !p.halted && slices.ContainsFunc(p.members, takesRequests): // the first may need an old one's place
		retains = p.up
	default:
		return
	}
	left := p.status.DesiredReplicas
	drainWaits := !p.set.Spec.PerAgent && p.drainsToStable() // until the rollout yields
	for _, m := range slices.Backward(p.members) {
		mayStay := m.departure < leaves || (drainWaits && p.idle(m))
		retainable := left > 0 && m.active() && !p.updated(m) && mayStay
		if retainable && retains(m) {
			m.retained = true
			left--
		}
	}
}

func (p *plan) retainsUnits() bool {
	return slices.ContainsFunc(p.members, func(m *member) bool { return m.retained })
}

// describeVerdict returns what holds up the rollout and the remedy, or "". It has no number that changes with each report while the rollout
// is in progress, since each change would be a write.
func (p *plan) describeVerdict(overdue bool) string {
	const overrule = `"rollout continue"`
	switch stuck := slices.IndexFunc(p.members, p.holdsDrainByData); {
	case stuck >= 0:
		const text = `; %s has lasting data, so it keeps this template and holds up the drain: run "rollout undo"`
		return fmt.Sprintf(text, p.members[stuck].name())
	case p.yields:
		return "; it makes no progress, so a drain goes first, unless you run " + overrule
	case p.verdict == awaitsRequests && overdue && p.requests.Text != "":
		return fmt.Sprintf("; %s: to proceed without that evidence, run %s", p.requests.Text, overrule)
	case p.verdict == awaitsRequests && p.retainsUnits() && !p.untried:
		return `; the old units stay until requests show that this template is as good: see "explain" before you run ` + overrule
	case p.verdict == awaitsRequests && p.requests.Unserved && !p.untried:
		return `; the set has traffic, and this template has yet to serve a request: see "explain" before you run ` + overrule
	}
	return p.describeCasualties() + p.describeSilence()
}

// describeWorse returns the message of a rollout whose template is worse.
func (p *plan) describeWorse() string {
	_, text := storedVerdict(&p.status)
	text = fmt.Sprintf("%s, so it is worse than revision %d", text, p.stable.Number)
	left := filter(p.members, func(m *member) bool { return m.active() && p.matchesSpec(m) })
	held := func(m *member) bool { return m.busy || m.heldByData() }
	if stay := filter(left, held); len(stay) > 0 {
		first := slices.MinFunc(stay, func(a, b *member) int { return strings.Compare(a.name(), b.name()) })
		text += fmt.Sprintf("; %d of its units stay because they are busy or have lasting data, such as %s", len(stay), first.name())
	}
	if n := count(left, func(m *member) bool { return !held(m) && !m.removed && p.available(m) }); n > 0 {
		text += fmt.Sprintf("; %d of its units stay until stable ones are available", n)
	}
	if n := count(left, func(m *member) bool { return m.status.AgentLost }); n > 0 {
		text += fmt.Sprintf("; %d of its units stay on offline agents", n)
	}
	if t := p.tally(); !t.complete {
		text += p.describeObstacles(&t)
	} else if p.ruling.worse != "" && len(left) == 0 {
		text += "; the set has gone back to that, but its spec has not"
	}
	if owner := metav1.GetControllerOf(p.set); owner != nil { // it would restore the template after an undo
		return text + fmt.Sprintf(`; correct the template through %s %s, or overrule this with "rollout continue"`, owner.Kind, owner.Name)
	}
	const advice = `; correct the template, restore it with "rollout undo --to-revision %d", or overrule this with "rollout continue"`
	return text + fmt.Sprintf(advice, p.stable.Number)
}

// observeRequests returns what the gateways have reported about a set's rollout.
func (r *reconciler) observeRequests(set *set, members []*member, now time.Time) evidence.Verdict {
	key := r.evidenceKey(controller.Key{Namespace: set.Namespace, Name: set.Name})
	if mayRollOut(set) {
		s := recordRevision(set)
		current, stable := &s.History[len(s.History)-1], baselineOf(&s, members)
		if s.Progress != nil && current.Hash != stable.Hash && rulingOf(set, &s) == (ruling{}) {
			if reason, _ := storedVerdict(&s); reason == reasonUnserved {
				r.pool.Evidence.Resume(key, now)
			}
			id := fmt.Sprint(set.UID, "/", s.Revision)
			return r.pool.Evidence.Judge(key, evidence.Rollout{ID: id, Updated: current.Hash, Stable: stable.Hash}, now)
		}
	}
	r.pool.Evidence.Forget(key)
	return evidence.Verdict{}
}

func (r *reconciler) evidenceKey(key controller.Key) evidence.Key {
	return evidence.Key{Kind: r.cfg.Units.GroupResource().String(), Namespace: key.Namespace, Name: key.Name}
}

// validateRuling checks the annotations that rulingOf reads, if a write changes them. old may be nil.
func validateRuling(obj, old kind.Instance) (errs field.ErrorList) {
	check := func(key, problem string, valid func(string) bool) {
		value, found := obj.GetAnnotations()[key]
		invalid := found && !valid(value)
		if invalid && (old == nil || old.GetAnnotations()[key] != value) {
			errs = append(errs, field.Invalid(field.NewPath("metadata", "annotations").Key(key), value, problem))
		}
	}
	check(agentapi.JudgeRequestsAnnotation, `must be "true" or "false"`, func(v string) bool { return v == "true" || v == "false" })
	check(agentapi.ContinueAnnotation, `must be the number of a revision, such as "3"`, func(v string) bool {
		n, _ := strconv.ParseInt(v, 10, 64)
		return n > 0 && strconv.FormatInt(n, 10) == v
	})
	return errs
}
