package scheduler

import (
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// Plugin is a set of stages under a name, which explanations and weights use. A plugin implements one or more of the
// stage interfaces of this file.
type Plugin interface{ Name() string }

// PreFilter looks at the unit once per cycle, before any target. Its objection speaks for all targets, whatever leaves them.
type PreFilter interface{ PreFilter(c *Cycle) *Verdict }

// Filter says whether the unit fits a target; nil means that it does. The target may be another than the snapshot's of
// that name, with units that would come, or without some that would leave: a plugin that counted units in PreFilter has to
// allow for the difference.
//
// When a unit that is bound to an agent is edited, PreFilter, Filter and FilterAll of the pool's Stages are also asked about that agent
// alone, without its units. The API rejects an edit that causes a new verdict of [RejectForGood] or [Fail]. An [Informed] plugin is asked
// only if the edit reaches the member that runs the scheduler.
type Filter interface {
	Filter(c *Cycle, t *Target) *Verdict
}

// FilterAll looks at all targets at once that every Filter lets pass, and gives its objections by name. It is for plugins that ask somebody else, for whom a
// question about each target would take too long. The second verdict is for a stage that went wrong.
// With [Config.ReserveAfter], it is also asked about targets without their units, to find out whether a reservation would help.
type FilterAll interface {
	FilterAll(c *Cycle, feasible []*Target) (rejected map[string]*Verdict, failed *Verdict)
}

// PostFilter runs when no target fits. It may make room by itself (start a machine, say) and nominate a target, which is kept for
// the unit: until it is placed, or nobody leaves there any more and the stage, asked again, does not nominate it again. When none does, Preemptors are asked.
// The stage is called for each new unit and at the periodic retry. After an event it is called only for the first waiting unit of a shape.
type PostFilter interface {
	PostFilter(ctx context.Context, c *Cycle, rejected map[string]*Verdict) (nominated string, v *Verdict)
}

// Preemptor finds out who could make room when no target fits; nil means that it has nothing to say. The first that nominates a target
// decides. It changes nothing, for Explain asks it too: the scheduler does what the nomination says.
type Preemptor interface {
	Preempt(c *Cycle, rejected map[string]*Verdict) *Nomination
}

// BudgetCounter is a Preemptor whose only rules for victims are those of [Cycle.EvictedWith], priorities and disruption budgets. The
// scheduler may then replace its victims by others that do less harm, which it cannot find one unit and one target at a time.
type BudgetCounter interface {
	// CountViolations returns a function that counts the evictions that exceed the current budgets. It must return nil unless plugin is
	// the receiver: a plugin that embeds a BudgetCounter may have further rules.
	CountViolations(plugin Preemptor) func(victims []*Unit) int
}

// Borrower is a PostFilter or a Preemptor that only reads what it is told of the targets that don't fit, and keeps none of it: it gets no copy of its own,
// which takes time with thousands of targets.
type Borrower interface{ BorrowsRejected() }

// ReviewVictims looks at the targets where a Preemptor could make room, with who would leave, and gives those that remain: with the same victims or
// others that are there, the most important first. The verdict is for a stage that went wrong.
type ReviewVictims interface {
	ReviewVictims(c *Cycle, options map[string]Victims) (map[string]Victims, *Verdict)
}

// PreScore looks at the fitting targets once per cycle.
type PreScore interface {
	PreScore(c *Cycle, feasible []*Target) *Verdict
}

// Score rates a fitting target from 0 to MaxScore, or in any unit if the plugin is a Normalizer too.
type Score interface {
	Score(c *Cycle, t *Target) int64
}

// Normalizer brings a plugin's scores of one cycle, in place, into the range from 0 to MaxScore.
type Normalizer interface {
	Normalize(c *Cycle, scores []int64)
}

// TieBreaker is a [Score] that also chooses among the targets with the highest total, even if its weight is 0. It appends the same number
// of scores for each target. They are compared in the order of the plugins, and the first that is higher wins. If the plugin is a
// [Grouper], its Grouping.Target must tell apart the targets that differ in them.
type TieBreaker interface {
	AppendTieScores(scores []int64, c *Cycle, t *Target) []int64
}

// Weigher is implemented by plugins whose scores count more than once, unless the weights of the scheduler's configuration say how often.
type Weigher interface{ Weight() int64 }

// Reserve keeps something for the unit on the chosen target. Unreserve undoes it, also when it never ran or failed.
type Reserve interface {
	Reserve(ctx context.Context, c *Cycle, t *Target) *Verdict
	Unreserve(ctx context.Context, c *Cycle, t *Target)
}

// Permit allows (nil), rejects, or waits: with a verdict of Code Wait the unit is bound once every waiting plugin has called
// [Cycle.Allow], and rejected when a plugin's duration is over. Meanwhile it holds its capacity, and [Scheduler.Explain] shows the plugin,
// the verdict's Reason and the deadline.
//
// A permit counts for one attempt. The attempt also ends if the unit is edited, suspended, deleted or preempted, if its target is deleted
// or comes to exclude it, if its gang cannot be bound, or if the scheduler stops. Unreserve is then called, and the next attempt calls
// Permit again.
type Permit interface {
	Permit(ctx context.Context, c *Cycle, t *Target) (*Verdict, time.Duration)
}

// PreBind does what must be done before the unit is bound.
type PreBind interface {
	PreBind(ctx context.Context, c *Cycle, t *Target) *Verdict
}

// Bind tells the API server. A verdict of Code Skip leaves it to the next binder; the workload's own comes last.
type Bind interface {
	Bind(ctx context.Context, c *Cycle, t *Target) *Verdict
}

// PostBind is told of a unit that was bound.
type PostBind interface {
	PostBind(ctx context.Context, c *Cycle, t *Target)
}

// Answerer is implemented by plugins that alone know how much targets have of some resources. What units request of them is left out of
// Unit.Requests in all profiles, so that no other stage looks for it.
type Answerer interface{ Answers() []corev1.ResourceName }

// Requeuer says which changes could make a unit fit that the plugin rejected. A plugin that is none is asked again
// after any change; if it is no [Grouper] either, and a unit was only bound or changed, after a back-off.
// Of the waiting units that have the same [Grouping], only the first is asked about.
type Requeuer interface {
	Requeue(u *Unit, e Event) bool
}

// Grouper is implemented by plugins that say what their answers up to Score depend on; false for a unit for which they can't. Targets that are alike to
// all plugins then form a group, of which the cycle's snapshot has one. What was found out about a target serves all units that are alike, until
// the target changes. Stages after Score that want to see all targets belong in a plugin that is no Grouper.
//
// A Grouping that leaves something out has units placed by the answers for others, and nothing notices.
//
// A plugin with a stage from PreFilter to Score that is no Grouper sees all targets, and is asked about each that the Groupers accept.
// Where a Grouper returns false, all plugins are asked about each target.
type Grouper interface {
	Group(u *Unit) (Grouping, bool)
}

// Grouping is what the answers of a plugin depend on. Without Target, Filter and Score find out about a target, from it and the unit alone: they are
// asked whenever it has changed, without PreFilter and PreScore before them. A Normalizer has to give equal scores for equal ones, however often they occur.
type Grouping struct {
	// Unit is all that matters of the unit, in any form: units for which it is equal get equal answers from equal targets. Empty: nothing does.
	Unit string

	// Target is all that matters of a target, its units included, in any form. It is for plugins whose PreFilter looks at all targets. The label
	// kubernetes.io/hostname need not be in it: where targets are grouped, no two have the same one, and all or none of a group have any.
	Target func(t *Target) string

	// Counts are what PreFilter adds up over targets: it takes the sums from Snapshot.Count, and Target need not tell them.
	Counts []func(t *Target) int64

	// Labels are keys of labels of a target that matter beside what Target tells.
	Labels []string

	// Siblings says that Target is empty for targets without units that have the same controller as this one, and that the controller matters for
	// nothing else.
	Siblings bool

	// Peers are the placed units to which Target and Counts look, if these are not any: most targets then need not be looked at anew for a unit of
	// another kind. For a target without peers, they give what they would if it had no units.
	Peers *Peers

	// ScoreOnly says that PreFilter and Filter never object to this unit, unless a placed one keeps it out by anti-affinity: all of the grouping matters to
	// Score alone.
	ScoreOnly bool
}

// Peers are placed units that matter to a unit where they are. Those with affinity or anti-affinity terms about the unit are always among them.
type Peers struct {
	// Terms are about the others, by namespace and labels.
	Terms []AffinityTerm

	// Unit is all that matters of the unit for targets without peers, in any form. Grouping.Unit counts for the others.
	Unit string
}

// Event is a change of the cluster that may let a parked unit fit.
type Event struct {
	Kind EventKind
	Old  *Target // TargetChanged
	New  *Target // TargetAdded, TargetChanged
	Unit *Unit   // UnitGone: the one that left; UnitChanged: the one that was assumed, bound or changed
	Was  *Unit   // UnitChanged: the bound unit before it changed; nil if it was bound just now

	by string // OtherChanged: the plugin that saw it, the only one to be asked
}

// EventKind says what happened.
type EventKind int

// The kinds of events.
const (
	TargetAdded EventKind = iota
	TargetChanged
	UnitGone    // a bound unit was deleted or finished: its resources are free
	UnitChanged // a unit was bound, or a bound one changed

	OtherChanged // something that an Informed plugin looks at; Requeuers are not asked

	unitAssumed   // Requeuers see it as UnitChanged, and only for units with affinity or spread constraints
	targetRemoved // Requeuers are not asked
	quotaReleased // a reservation in the namespace of Unit has ended or changed; Requeuers are not asked
)

// MaxScore is the best score a plugin gives.
const MaxScore int64 = 100

// stages are the plugins by what they implement, in the order in which they were given.
type stages struct {
	all         []Plugin
	preFilters  []named[PreFilter]
	filters     []named[Filter]
	filterAlls  []named[FilterAll]
	reviewers   []named[ReviewVictims]
	postFilters []named[PostFilter]
	preemptors  []named[Preemptor]
	preScores   []named[PreScore]
	scores      []named[Score]
	reserves    []named[Reserve]
	permits     []named[Permit]
	preBinds    []named[PreBind]
	binds       []named[Bind]
	postBinds   []named[PostBind]
	gangers     []named[Ganger]
	holders     []named[Holder]
}

type named[S any] struct {
	name  string
	stage S
}

func pick[S any](plugins []Plugin) []named[S] {
	var out []named[S]
	for _, p := range plugins {
		if s, ok := p.(S); ok {
			out = append(out, named[S]{p.Name(), s})
		}
	}
	return out
}

func newStages(plugins []Plugin) stages {
	return stages{
		all:         plugins,
		preFilters:  pick[PreFilter](plugins),
		filters:     pick[Filter](plugins),
		filterAlls:  pick[FilterAll](plugins),
		reviewers:   pick[ReviewVictims](plugins),
		postFilters: pick[PostFilter](plugins),
		preemptors:  pick[Preemptor](plugins),
		preScores:   pick[PreScore](plugins),
		scores:      pick[Score](plugins),
		reserves:    pick[Reserve](plugins),
		permits:     pick[Permit](plugins),
		preBinds:    pick[PreBind](plugins),
		binds:       pick[Bind](plugins),
		postBinds:   pick[PostBind](plugins),
		gangers:     pick[Ganger](plugins),
		holders:     pick[Holder](plugins),
	}
}

// answered are the resources that Answerers among plugins answer for.
func answered(plugins []Plugin) (out []corev1.ResourceName) {
	for _, p := range plugins {
		if a, ok := p.(Answerer); ok {
			out = append(out, a.Answers()...)
		}
	}
	return out
}

// hasStage says whether the scheduler ever asks a plugin.
func hasStage(p Plugin) bool {
	switch p.(type) {
	case PreFilter, Filter, FilterAll, PostFilter, Preemptor, ReviewVictims, PreScore, Score, Reserve, Permit, PreBind, Bind, PostBind,
		Ganger, Informed, Ranker, Holder, Answerer:
		return true
	}
	return false
}

// checkStage rejects a plugin that would never be asked, and so would let every unit pass.
func checkStage(p Plugin) error {
	if !hasStage(p) {
		return fmt.Errorf("scheduler: plugin %s has no stage: check the signatures and receivers of its methods", p.Name())
	}
	return nil
}

func (s *stages) plugin(name string) Plugin {
	for _, p := range s.all {
		if p.Name() == name {
			return p
		}
	}
	return nil
}
