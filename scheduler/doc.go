// Package scheduler places units on targets: pods on nodes, or an application's own kinds on its own places. It knows a
// control plane only as a client.Client.
//
//	s, err := scheduler.New(c, plugins.Default(), scheduler.Config{})
//	err = s.Run(ctx)
//
// A [Plan] runs the same plugins on plain values, without a client.
//
// # A cycle
//
// One unit at a time is decided. A [Cycle] goes through the stages in this order; a plugin is any value with a Name
// that implements one or more of the stage interfaces, found by assertion:
//
//	PreFilter   once per cycle: compute what Filter needs, or find that no target can do
//	Filter      per target: does the unit fit?
//	FilterAll   once, about the targets that are left: for plugins that ask somebody else
//	PostFilter  only when nothing fits: make room
//	Preempt     only when that made none: find out who could make it; ReviewVictims may object
//	PreScore    once: compute what Score needs
//	Score       per fitting target: 0 (worst) to 100 (best), weighted and summed
//	Reserve     the unit is assumed on the best target; undone by Unreserve when a later stage fails
//	Permit      allow, reject, or wait
//	PreBind     what must be done before binding
//	Bind        tell the API server
//	PostBind    tell others
//
// Up to Reserve a cycle is a pure computation on a [Snapshot]; from Permit on it runs in a goroutine of its own, while
// the next unit is decided against a snapshot that already counts the assumed one. No target is over-committed, because
// only assumed and bound units count, and each is assumed before the next is decided. Equally good targets are chosen equally often.
//
// # Many targets
//
// A cycle need not look at every target. A plugin that is a [Grouper] says what its answers depend on; targets that are alike to all plugins are then one
// group, and what is known of a target is kept for units that are alike until the target changes. So the time for a unit hardly depends on
// how many targets there are. The default plugins are Groupers, but for units with volume claims. The choice is the same as that of a cycle that asks every
// stage about every target, which is what happens when
//
//   - a Grouper has no grouping for this unit, or a plugin that is no Grouper calls [Cycle.Fits] before Reserve,
//   - the unit fits nowhere, so that there is a reason for each target,
//   - room is kept for the unit itself, or for one of a gang,
//   - two targets have the same label kubernetes.io/hostname.
//
// The key of a [Grouping] need not cover Unit.Kind.
//
// Why a unit does not fit a target is kept too until the target changes, with who could make room there, for units of the same priority that are alike to all
// filters. It can't be where more than the target matters to these: for pods with required affinity or spread constraints that must hold, and for those that
// the anti-affinity of others is about.
//
// # The queue
//
// Units wait by priority, then by age, and free capacity goes to the first one that fits. A unit that fits nowhere is parked with the
// plugins that rejected it, and is tried again as soon as something changes that they say could help (see [Requeuer]). A plugin that
// looks at other objects says itself when they have changed (see [Informed]). Before a unit takes a target, every earlier one that a
// change could have helped gets an attempt. A later unit does go first if the earlier one does not fit: capacity is kept free for a large
// unit only after Config.ReserveAfter. Creation times have whole seconds, so after a restart of the scheduler, units that were created
// in the same second go by name.
//
// Parked units have the same shape if their [Grouping] is equal for all filters. After a change only the first of each shape is tried,
// and the next only if that one was placed, so the cost of freed capacity grows with the number of shapes, not with the backlog. Priority
// is no part of a shape, and gangs with the same rules and members have one shape. A unit is a shape of its own while a target is
// nominated for it, and when a plugin that has no grouping for it has rejected it.
//
// A [Ranker] orders the namespaces among units of one priority, and a [Holder] keeps units waiting although they may fit. Package plugins
// has FairShare and Quota. With either, units of different namespaces have different shapes.
//
// Every five minutes all parked units are tried again. Until then, the reason in a unit's condition and event can be that of an earlier
// attempt; Explain always has the present one.
//
// A unit backs off (Config.InitialBackoff) after an error, and after a rejection from Reserve on; later units are placed meanwhile.
// It also backs off if a plugin that is neither a [Grouper] nor a [Requeuer] has rejected it, and other units were only bound or changed.
// Attempts to free capacity for a unit, by PostFilter or by eviction, back off too, but the unit is placed as soon as it fits.
//
// # Gangs
//
// A [Ganger] says which units are placed together or not at all. When one of a gang is next in the queue, all that wait are decided with it, each on a
// snapshot that counts those before. If enough fit, they are bound once all of them have been through PreBind. If not, none is assumed any more before
// the next unit is decided.
//
// If the binding of a member fails, its target is kept for it while it backs off. If the gang still lacks its minimum after 30 seconds
// (or three times Config.MaxBackoff, if that is longer), the members that were bound with it are evicted (Workload.Evict), and are not
// bound again before it is. An outage of the API server restarts that time. A scheduler that restarts during it leaves them bound.
//
// Members that have succeeded count toward the gang's minimum, so that a Job can replace a pod or run its last completions. They are read from the
// pods and from the Job's status, so a restart loses nothing. They do not count for a new controller that reuses the gang.
//
// # Preemption
//
// For a unit that fits nowhere, the [Preemptor] of package plugins finds units of lower priority that make room when they
// leave. The scheduler evicts them, which gives pods the condition DisruptionTarget, the event Preempted and their grace
// period, and nominates the target: status.nominatedNodeName. Until the unit is placed, there or elsewhere, no unit that is
// not more important is put where it would take that room. A scheduler that starts anew reads nominations from the pods.
//
// A [Preemptor] proposes and changes nothing, so that Explain can ask it about pods that don't exist yet. Filters are asked about copies of a target,
// without those who would leave: one that counted over all targets in PreFilter corrects that by the difference between the copy and the
// snapshot's target. To run PreFilter anew for each question would need no correction, and take time by the square of the targets.
//
// The one of package plugins compares the victims on a tenth of the targets, or on 100 if that is more, beginning with one that the unit's UID decides.
// As with kube-scheduler, the best are those that violate the fewest PodDisruptionBudgets; then those whose highest priority is the lowest; then the
// lowest sum of priorities; then the fewest; then those of which the most important ones have started last.
//
// A gang compares its topology domains in the same order. A gang that is evicted whole is one victim, with the priority of its most
// important unit. If a domain has at most 16 possible victims, a bounded search of their combinations finds the best for a gang, and
// for a unit that would violate a budget. Otherwise, and with extenders, victims are chosen for one unit at a time, which may miss the
// best combination. Among units of custom kinds, the least important spend a budget.
//
// A unit or gang that plugins.Quota.WithPreemption holds needs quota as well as a target, so its victims can be on several targets. It
// takes the least important that suffice, and spares each that it can do without; among at most 16, it searches for the best combination.
// Units that are stopping count as gone. It never exceeds a budget.
//
// Otherwise PodDisruptionBudgets are respected as far as others can leave instead. Preemption needs the permissions to delete pods, to
// write their status and to watch PodDisruptionBudgets, as system:kube-scheduler has them.
//
// # Stages that go wrong
//
// A stage that returns [Fail], or panics, concerns the unit that it was asked about: that one waits, its condition and event name the plugin and the
// stage, and it is tried again after its back-off. Others are placed meanwhile. What has to be undone is undone. Panics are counted (Config.Metrics).
// In a control plane, a failure that lasts is the problem SchedulingFailing, and the status of an agent's unit names the plugin.
// The functions of a [Workload] are protected in the same way. A goroutine that a plugin starts is its own affair.
//
// # Explanation
//
// [Scheduler.Explain] answers for any pod, pending or hypothetical, each target's verdict and score, with the plugin
// and its reason; for one that fits nowhere also who would have to leave each target. The same sentence stands in the pod's
// PodScheduled condition and in its FailedScheduling event, which is there as long as the pod waits.
//
// # Own kinds
//
// A [Workload] says which kinds are placed where, and translates them: Pod gives a unit's needs in a pod's terms, Node
// a target's offer in a node's terms. All default stages then work for own kinds too. They are preempted if the workload has
// an Evict, which may delete a unit or only take it off its target. Events and explanations name the workload's kinds: the phrase
// "node(s)" in a plugin's reason becomes "machine(s)", for example. Workload.More adds further kinds of unit on the same targets.
// [Traits] are what a pod cannot express, such as a unit that is too busy to be preempted, or one that replaces another in place.
//
// # Concurrency
//
// The scheduler decides in one goroutine, and calls Reserve and later stages from many. Explain, and the checks of edited units and of
// those that wait for a permit, call the earlier stages at any time, so a plugin must be safe for concurrent use.
// Objects that stages see are shared and read-only.
//
// # What it does not do
//
// Preemption takes units one by one: it does not free a domain of several targets (for a pod whose anti-affinity another
// node's pod violates), nor does it move a unit elsewhere itself. Such a pod waits, and its condition says for what.
package scheduler
