package unitset

import (
	"slices"
	"time"

	"github.com/keelson-dev/keelson/internal/unit/evidence"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// verdict is how the template of a rollout compares with the stable one. The package comment defines the verdicts.
type verdict int

const (
	asGood verdict = iota
	awaitsProof
	awaitsRequests
	awaitsSignOfLife
	awaitsAgents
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

	trusted, untried bool

	casualties, suspects, budget int32
}

// judge is called for each plan of a rollout, so a template that has passed its proof can still be stopped.
func judge(f facts) verdict {
	byRequests := !f.ruling.overruled && !f.ruling.optedOut
	comparisonPending := !f.alone && (f.requests == evidence.NotYetKnown || f.unheard)
	lacksEvidence := comparisonPending || f.unserved

	switch {
	case byRequests && (f.ruling.worse || f.requests == evidence.Worse):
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

// judgment is the part of an assessment that reaches the verdict. Later steps see only its results.
type judgment struct{ *assessment }

// judgeTemplate collects the facts, and tells the policies what follows from the verdict.
func (j judgment) judgeTemplate() {
	// Which units are available depends on whether the template has passed its proof, and which are casualties on that.
	j.rememberProven()
	if !j.hasPassed() && j.provenByWork() {
		j.status.Progress.AvailableReplicas = 1
	}
	j.classifyReady()
	j.findCasualties()
	j.untried = j.status.Progress != nil && !slices.ContainsFunc(j.members, j.provesTemplate) && !j.createdSuspended()

	alone := !slices.ContainsFunc(j.members, j.isBaseline)
	j.verdict = judge(facts{
		ruling: j.ruling, requests: j.requests.Answer, unserved: j.requests.Unserved, unheard: j.unheard(), alone: alone,
		trusted: j.trusts(j.current.Hash), untried: j.untried,
		casualties: int32(len(j.status.Casualties)), suspects: count(j.members, (*member).suspect),
		budget: casualtyBudget(j.maxUnavailable()),
	})
	j.storeVerdict()

	j.staysStalled = j.repeatsStall()
	j.halted = j.set.Spec.Paused || j.exceeded() || j.verdict == awaitsAgents || j.verdict == worse
	switch {
	case j.ruling.worse: // no unit is rolled back before the verdict is stored
		j.current, j.halted, j.untried = j.stable, false, false
	case !j.halted:
		j.yields = j.holdsUpDrain()
		j.halted = j.yields
	}

	if j.verdict == awaitsRequests && (alone || !j.halted) { // otherwise time alone would change nothing
		j.wake(j.requests.Recheck)
	}
}

// rememberProven records, when a rollout begins, whether a return to the stable template will need a proof. Being stable is not enough,
// since a first template and that of an empty set become so without one.
func (j judgment) rememberProven() {
	if !j.begins() {
		return
	}
	if before := j.set.Status.Progress; j.status.StableRevision == 0 && before != nil && before.AvailableReplicas > 0 {
		j.status.History[len(j.status.History)-2].Proven = true // it has worked, although not everywhere
	}
	if j.stable.Hash == j.current.Hash {
		return
	}
	stableOf(&j.status).Proven = slices.ContainsFunc(j.members, func(m *member) bool {
		return m.hash == j.stable.Hash && (m.sleeps() || (m.ready() && remaining(m.status.AvailableAt, proofPeriod(j.set), j.now) == 0))
	})
}

// repeatsStall reports whether a rollout begins with a template that has stalled before, in a set that could try it again only at the cost
// of all its units. Other sets do try, since the cause may have been repaired.
func (j judgment) repeatsStall() bool {
	stalled := func(r revision) bool { return r.Hash == j.current.Hash && r.Result == resultStalled }
	if !j.begins() || !j.protectsEarlier() || !slices.ContainsFunc(j.set.Status.History, stalled) {
		return false
	}

	size := j.status.DesiredReplicas // the stored one, since the units have yet to be counted
	switch surge, _ := j.perAgentLimits(int(size)); {
	case j.set.Spec.Ordered:
		return size <= 1
	case j.set.Spec.PerAgent:
		return surge == 0 && size <= max(1, j.maxUnavailable())
	}
	return j.recreates() || size <= j.maxUnavailable()
}

// provenByWork reports whether updated units finish their work, and none has failed for the length of a proof. In a pool under load, no
// single unit may live that long.
func (j judgment) provenByWork() bool {
	began := j.status.Progress.Time
	if j.everyUnitWaits() || began == nil || remaining(began, proofPeriod(j.set), j.now) > 0 {
		return false
	}
	finished := func(m *member) bool {
		released := m.claimed() && m.deleted && j.health[m.status.Agent] == healthy
		return j.updated(m) && (released || m.is(unitstate.Succeeded)) && !m.failed()
	}
	return slices.ContainsFunc(j.members, finished) && !slices.ContainsFunc(j.members, j.raisesDoubt)
}

// provesTemplate reports whether a unit shows that the current template works. None falls asleep during its proof.
func (j judgment) provesTemplate(m *member) bool { return j.updated(m) && m.works() }

// createdSuspended reports whether a set has never had a stable template, and all its units are suspended. Its template can neither be
// tried, nor displace a unit that serves.
func (j judgment) createdSuspended() bool {
	updated := func(m *member) bool { return m.class == suspended && j.updated(m) }
	mayRun := func(m *member) bool { return m.active() && m.class != suspended }
	return j.status.StableRevision == 0 && slices.ContainsFunc(j.members, updated) && !slices.ContainsFunc(j.members, mayRun)
}

// isBaseline reports whether gateways can compare the current template with a unit.
func (j judgment) isBaseline(m *member) bool {
	return m.hash == j.stable.Hash && m.active() && (m.works() || takesRequests(m.status, j.now))
}

// unheard reports whether a rollout began under another leader, whose evidence is lost, and no report can have replaced that yet.
func (j judgment) unheard() bool {
	compared := j.status.Progress != nil && baselineOf(&j.status, j.members).Hash != j.current.Hash
	return compared && j.began().Before(j.started.Truncate(time.Second)) && !j.overdue(nil, evidence.ReportLag)
}

// retainUnits marks the units that the verdict keeps from being replaced. The set can still shrink, so it marks no more than it wants,
// beginning with those that would be missed most.
func (a *assessment) retainUnits() {
	// Until an updated unit takes requests, it may need an old one's place.
	takesRequests := func(m *member) bool { return a.updated(m) && (m.ready() || m.sleeps()) }
	awaits := a.verdict == awaitsSignOfLife || (a.verdict == awaitsRequests && slices.ContainsFunc(a.members, takesRequests))
	retains := (*member).works
	if a.ruling.worse {
		retains = (*member).heldByData
	} else if !awaits || a.halted {
		return
	}

	left := a.status.DesiredReplicas
	drainWaits := !a.set.Spec.PerAgent && a.drainsToStable() // until the rollout yields
	for _, m := range slices.Backward(a.members) {
		mayStay := m.departure < leaves || (drainWaits && m.idle())
		retainable := left > 0 && m.active() && !a.updated(m) && mayStay
		if retainable && retains(m) {
			m.retained = true
			left--
		}
	}
}

// matchesSpec is like updated, but for the status, in which a worse template is still the current one.
func (a *assessment) matchesSpec(m *member) bool {
	return m.worse || (a.updated(m) && !a.ruling.worse)
}
