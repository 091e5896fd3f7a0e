package unitset

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
	"github.com/keelson-dev/keelson/internal/workload/rollout"
)

// startPatience is how long a new member may run without being ready before the next one follows, since its readiness may need that.
const startPatience = 10 * time.Second

// ordering plans an ordered set. It keeps these invariants:
//
//   - A member that has been initialized is created again whatever the state of the others. Only its first creation waits.
//   - One member stops at a time, and an available one only while all members that the set keeps work.
//   - A template that has yet to prove itself goes to a member only if mayTryMember allows that.
type ordering struct {
	*actions
	outcome
	wanted  []*member // by index, up to the first that is not initialized; nil if it has no unit
	surplus []*member // the active ones beyond the set's size, the highest first
	trials  int32     // wanted members that have or get the current template, and do not work
}

func planOrdered(a *actions) outcome {
	o := &ordering{actions: a, outcome: newOutcome()}
	o.arrange()
	o.countDown()
	o.fill()
	o.awaitOutage()

	// Each of the steps stops at most one member, and reports whether it has.
	if m := find(o.members, (*member).stopping); m != nil {
		o.waitFor("%s is stopping", m.name())
	} else if !o.withdraw() && !o.shrink() && !o.repair() {
		o.replaceNext()
	}
	return o.outcome
}

// stopping reports whether a unit is about to disappear. One that a finalizer keeps may never do so.
func (m *member) stopping() bool {
	return m.class == terminating || (m.class == gone && len(m.unit.GetFinalizers()) == 0)
}

func (s *snapshot) indexOf(m *member) int { return rollout.Ordinal(s.set.Name, m.name()) }

// waitFor records the first thing that the set waits for.
func (o *ordering) waitFor(format string, args ...any) {
	if o.awaited == "" {
		o.awaited = fmt.Sprintf(format, args...)
	}
}

// arrange divides the members, counts those that are initialized, and fills in their part of the status.
func (o *ordering) arrange() {
	desired, initialized := int(o.status.DesiredReplicas), int(o.status.InitializedReplicas)
	byIndex := map[int]*member{}
	o.target = o.status.DesiredReplicas
	for _, m := range o.members {
		switch index := o.indexOf(m); {
		case index >= 0 && index < desired:
			byIndex[index] = m
			initialized = max(initialized, index) // the status may have been lost after the creation
			if m.status.AgentLost {
				o.target--
			} else {
				o.scope = append(o.scope, m)
			}
		case m.active():
			o.surplus = append(o.surplus, m)
			initialized = max(initialized, index)
		case m.stopping():
			o.shrinking = true
		case !m.deleted:
			o.retire(m)
		}
	}

	if m := byIndex[initialized]; m != nil && o.initialized(m) {
		initialized++
	}
	o.status.InitializedReplicas = int32(min(initialized, desired))
	o.wanted = make([]*member, min(initialized+1, desired))
	for index := range o.wanted {
		o.wanted[index] = byIndex[index]
	}

	slices.SortStableFunc(o.surplus, func(a, b *member) int { return cmp.Compare(o.indexOf(b), o.indexOf(a)) })
	o.shrinking = o.shrinking || len(o.surplus) > 0
	o.minimum = int32(max(min(1, desired), desired-1))
}

// initialized reports whether the newest member no longer holds back the creation of the next.
func (o *ordering) initialized(m *member) bool {
	switch {
	case m.works(), m.dormant(), m.active() && m.offline():
		return true
	case m.deleted || !m.is(unitstate.Started) || m.ready():
		return false
	}
	return !o.within(m.status.StartedAt, startPatience) && !o.within(m.createdAt(), startPatience) // the agent's clock may be behind
}

// countDown counts the members that do not work.
func (o *ordering) countDown() {
	o.trials = count(o.wanted, o.isTrial)
	for index, m := range o.wanted {
		if name := memberName(o.set, index); o.isDown(name, m) && !m.offline() {
			o.outages.note(name)
		}
	}

	down := o.status.DesiredReplicas // a quorum may need those that have yet to be created
	if up := count(o.wanted, (*member).works); up > 0 {
		down = int32(len(o.wanted)) - up
	}
	o.recordDown(down)
}

// awaitOutage records whether the rollout waits for the outage of a member to last.
func (o *ordering) awaitOutage() {
	for index, m := range o.wanted {
		if o.isTrial(m) || m.works() {
			continue
		}
		if message := o.awaitRepair(memberName(o.set, index), o.trials); message != "" {
			o.awaitsEnd = true
			o.waitFor("%s", message)
			return
		}
	}
}

// mayTryMember is mayTry for a member. A trial that fails on one that later members wait for would keep those down too. So such a member
// starts with the stable template, and gets the current one only if it stays down.
func (o *ordering) mayTryMember(index int, trials int32) bool {
	name := memberName(o.set, index)
	holdsBackOthers := index >= int(o.status.InitializedReplicas) && index+1 < int(o.status.DesiredReplicas)
	isRisky := o.protectsEarlier() && !o.spreads() && !o.ruling.overruled
	if holdsBackOthers && isRisky && !o.outages.broken(name) {
		return false
	}
	return o.mayTry(name, trials)
}

// revisionFor returns the template of a member that is created while others are down on the current one.
func (o *ordering) revisionFor(index int, trials int32) *revision {
	if o.spreads() || (!o.halted && o.mayTryMember(index, trials)) {
		return o.current
	}
	return o.stable
}

// fill creates the members that have no unit, and frees the names of those that have ended.
func (o *ordering) fill() {
	for index, m := range slices.Backward(o.wanted) { // the highest is the one to try a template
		switch {
		case m == nil && o.taken[index] != "":
			o.obstacle = o.taken[index]
			o.waitFor("%s", o.obstacle)
		case m == nil:
			o.createMember(index)
		case m.deleted && !m.stopping():
			o.waitFor("%s is created again after its deletion, which waits for the finalizers %s",
				m.name(), strings.Join(m.unit.GetFinalizers(), ", "))
		case m.class == ended:
			o.replaceEnded(m)
		}
	}
	slices.Reverse(o.creations)

	if last := len(o.wanted) - 1; last+1 < int(o.status.DesiredReplicas) {
		const format = "%s is created when %s is available, or has run for %s"
		o.waitFor(format, memberName(o.set, last+1), memberName(o.set, last), startPatience)
	}
}

func (o *ordering) createMember(index int) {
	if len(o.creations) == maxBatch {
		return
	}
	c := creation{revision: o.revisionFor(index, o.trials), index: index}
	if c.revision.Hash == o.current.Hash {
		o.trials++
	}
	for _, m := range o.retired {
		if o.indexOf(m) == index && m.hash == c.revision.Hash && remaining(m.status.EndedAt, failureMemory, o.now) > 0 {
			c.failures, c.crashes = m.failures(), m.crashes()
		}
	}
	o.creations = append(o.creations, c)
}

// replaceEnded removes a member's ended unit after its back-off, which does not apply to another template.
func (o *ordering) replaceEnded(m *member) {
	o.ended = append(o.ended, m)
	others := o.trials
	if o.isTrial(m) {
		others--
	}
	if left := m.untilReplaced(o.now); left > 0 && o.revisionFor(o.indexOf(m), others).Hash == m.hash {
		o.backingOff = append(o.backingOff, m)
		o.wake(left)
		return
	}
	o.retire(m)
	if o.unitsExpire {
		o.waitFor("%s is created again when its ended unit has been archived and deleted", m.name())
	}
}

// withdraw stops a member that would take a harmful template to another agent, or that holds up a drain. It reports whether it has.
func (o *ordering) withdraw() bool {
	inWay := o.inWayOfDrain()
	return slices.ContainsFunc(o.members, func(m *member) bool {
		if o.spreadsHarm(m) {
			return o.remove(m, forCasualty)
		}
		return inWay(m) && !m.heldByData() && !m.offline() && o.remove(m, forCapacity)
	})
}

// shrink stops the highest member beyond the set's size, and reports whether it has.
func (o *ordering) shrink() bool {
	if len(o.surplus) == 0 {
		return false
	}
	m := o.surplus[0]
	if m.busy {
		o.waitFor("%s stays while it is busy", m.name())
	}
	return ((!m.ready() && !m.works()) || o.allWork(m)) && o.remove(m, forIndex)
}

// allWork reports whether all members that the set keeps, apart from next, work. Otherwise it records that next waits for them.
func (o *ordering) allWork(next *member) bool {
	returns := func(m *member) bool { return (!m.works() && !m.offline()) || (m != nil && unitstatus.Moving(m.status)) }
	if at := slices.IndexFunc(o.wanted, func(m *member) bool { return m != next && returns(m) }); at >= 0 {
		o.waitFor("%s stays until %s is available", next.name(), memberName(o.set, at))
		return false
	}

	if at := slices.IndexFunc(o.wanted, func(m *member) bool { return m != next && m.offline() }); at >= 0 {
		host := o.wanted[at].status.Agent
		if data := o.wanted[at].status.Data(); data != nil {
			host = cmp.Or(host, data.Agent)
		}
		o.waitFor(`%s stays while the agent of %s is offline: bring it back, run "delete %s %s"%s, or give up that member's data`,
			next.name(), memberName(o.set, at), o.agentKind, host, deletionCost)
		o.awaitsAgent = o.awaitsAgent || !o.updated(next)
		return false
	}
	return len(o.wanted) == int(o.status.DesiredReplicas) // fill has recorded what the others wait for
}

// leaving reports whether a member has to move to another agent.
func (m *member) leaving() bool { return m.departure >= leaves && !m.pinned }

// queue returns the members that a drain or the rollout replaces, in that order, and then by their cost and from the highest index.
func (o *ordering) queue() []*member {
	members := filter(o.wanted, func(m *member) bool { return m != nil && m.active() && (m.leaving() || o.outdated(m)) })
	slices.Reverse(members)
	slices.SortStableFunc(members, func(a, b *member) int { return cmp.Compare(a.cost, b.cost) })
	return slices.Concat(filter(members, (*member).leaving), filter(members, func(m *member) bool { return !m.leaving() }))
}

// repair replaces a member that does not serve anyway, and reports whether it has. No other could stop before it recovers, which it may
// never do.
func (o *ordering) repair() bool {
	broken := filter(o.queue(), func(m *member) bool {
		return !m.ready() && !m.works() && !o.lacksAgents(m) && (m.leaving() || o.mayTryMember(o.indexOf(m), o.trials))
	})

	// Those that will not recover by themselves go first.
	hopeless := func(m *member) bool {
		return m.leaving() || m.unproven || (o.status.StableRevision != 0 && o.outages.broken(m.name()))
	}
	broken = slices.Concat(filter(broken, hopeless), filter(broken, func(m *member) bool { return !hopeless(m) }))
	if len(broken) == 0 || (len(o.creations) > 0 && !o.writesRejected()) {
		return false
	}

	// A member that has just got the template has its chance first.
	isNew := func(m *member) bool {
		return o.isTrial(m) && !slices.Contains(broken, m) && o.within(m.createdAt(), startPatience)
	}
	return !slices.ContainsFunc(o.wanted, isNew) && slices.ContainsFunc(broken, o.removeOutgoing)
}

// replaceNext stops the next member that works.
func (o *ordering) replaceNext() {
	outgoing := o.queue()
	var busy *member // the first that the rollout has to pass over
	for i, m := range outgoing {
		switch {
		case m.busy:
			m.spared = true
			if o.outdated(m) && (busy == nil || m.cost < busy.cost) {
				busy = m
			}
		case !m.leaving() && busy != nil && busy.cost < m.cost: // it is to go after the busy one
			for _, later := range outgoing[i:] {
				o.heldBack[later] = true
			}
			o.waitFor("%s stays until %s, which is busy, has been replaced", m.name(), busy.name())
			return
		default:
			staysStable := !m.works() && !m.leaving() && !o.mayTryMember(o.indexOf(m), o.trials) // it would only be created again as it is
			if !o.lacksAgents(m) && o.allWork(m) && !staysStable {
				o.removeOutgoing(m)
			}
			return
		}
	}
}
