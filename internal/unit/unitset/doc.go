// Package unitset is the control plane's side of agent.Set: the validation of a set kind, its controller and its disruption budget.
//
// A set owns its units directly. A label names each unit's template, and the set's status holds the templates, each as a revision.
// agent.SetSpec defines the fields, with their defaults and their rounding. "The budget" below is always minAvailable.
//
// # How a set is planned
//
// Planning is pure. The controller reads a snapshot, decide turns that into a plan, and the controller carries the plan out. Each step of
// decide has a type, which sees only the steps before it:
//
//  1. The assessment says what is true. It gives each unit a class (class.go), and the rollout a verdict (judge.go).
//  2. The actions are the units to create and to remove. All removals go through one function, which takes their reason (removal.go).
//  3. A policy chooses the actions for one shape of set: replicas.go, peragent.go or ordered.go. It returns its outcome.
//  4. The report turns that into conditions (report.go), and says what the set waits for (waits.go).
//
// An array, which is a set with completions, has no rollouts, and is planned by array.go alone.
//
// For example, three replicas with maxSurge 1 get a new template. The first plan creates one unit, and the verdict is awaitsProof. That
// unit is unready, then proving for ten seconds, then available. The next plan removes an old unit forRollout, which is terminating and
// keeps the surge. Once it is gone, a plan creates the second unit, and so on. TestSituations has further examples.
//
// # Templates
//
// The current template is the one in the spec. A unit that has it is updated, and any other is old. The stable template is the last one
// whose rollout has succeeded. A template is trusted if it is the set's first or the stable one, or, outside an ordered set, if it was
// stable and had an available unit when it was replaced. A rollout is untried while none of its units works.
//
// A template that is not trusted needs a proof: a unit stays ready for minReadySeconds, or else for ten seconds, and its agent confirms
// that the machine has come to no harm. That applies to the units that are created until one has passed or after one has failed, and to
// all if the set is ordered or has minReadySeconds.
//
// A rollout is halted while the set is paused, after its deadline, while it yields to a drain, and under the verdict awaitsAgents. A halted
// set removes no old unit for the rollout, and still scales and drains. The units that it creates get the stable template. So do those
// that keep a set within maxUnavailable, while a stable unit is left or the current template is untested: it is not trusted, and its
// rollout is untried or has yet to serve a request of the set's traffic.
//
// The deadline passes when no further updated unit has become available for progressDeadlineSeconds. That rolls nothing back, and lasts
// until the set is paused and resumed, is told to continue, or gets another template. If the template returns, it is tried again, unless
// that would stop all units at once.
//
// A rollout succeeds, and its template becomes stable, when its units cover their places, and only old units that are busy or on lost
// agents are left. The loss of units or agents starts no rollout, and leaves the condition Updated true.
//
// # Agents
//
// An agent is silent if it does not respond to the set's probe, and lost once its lease has expired. It has failed if it is lost, has shut
// down during a proof, or reports that it is unhealthy. It is drained if it is evacuated or leaves. A set does not replace the unit of a
// lost agent: the unit's own policy moves it, ends it or lets it wait.
//
// # Classes of units
//
// A unit has the first class that applies. The columns say what it counts toward: the units that the set has, readyReplicas,
// availableReplicas, the budget, and the evidence that its template works.
//
//	class            active ready available budget works  the unit
//	terminating                                           is deleted and may still run, so it takes up maxSurge
//	gone                                                  is deleted, and holds nothing
//	ended                                                 has ended, and is replaced after a back-off
//	available          x      x       x       x      x    is ready, and has passed minReadySeconds and any proof
//	proving            x      x                           is ready, but has yet to pass those, or its agent is silent
//	stranded           x                             x    sleeps, and cannot wake because it is offline
//	asleep             x                      x      x    sleeps, and would wake for a request
//	suspended          x                                  has Needs.Suspended
//	waking             x                                  was woken just now, and has yet to fail or to find no agent
//	stoppingToSleep    x                                  is being stopped because it has no connections
//	crowdedOut         x                                  is a replica that may sleep, and finds no agent while others are available
//	unready            x                                  is anything else: queued, starting, failing, restarting, or on a lost agent
//
// Whatever its class, a unit can also be:
//
//   - busy, if it is claimed or has Needs.Busy. An available unit that is not busy is idle.
//   - offline, if it waits for a lost agent or for its data. One on a lost agent keeps its place, and the rollout proceeds as if the set
//     were that much smaller.
//   - a casualty, if it is updated, and its agent has failed since it got the template. Unlike other offline units, it takes up
//     maxUnavailable, until that agent returns, or an operator deletes the agent or the unit. If the agent is only silent, it is a suspect.
//   - resting, if it is not available for a good reason: it sleeps, is suspended, is crowded out, or is claimed. An updated unit rests only
//     if its rollout is not untried, and an old one only if it is busy or the rollout is halted. A unit that rests or is available covers
//     its place, which then takes up no maxUnavailable.
//   - returning, if it is waking, is stopping to sleep, has only just become ready after a sleep, or restarts on request during a drain.
//   - retained, if the verdict says that it stays.
//
// # Verdicts
//
// Every plan of a rollout judges its template again, and takes the first verdict that applies. Only worse is stored. It stays with its
// template, for as long as the history has that.
// Package evidence compares the requests that gateways report. A set that gets none is never worse, and awaits none.
//
//	worse             It fails more requests than the stable one. The stable template becomes current, so the others' units are old and
//	                  are replaced, even while the set is paused. The spec stays, and units with lasting data are retained. Those that
//	                  stay get an annotation, which ends the gateways' comparison.
//	awaitsAgents      There are as many casualties as maxUnavailable, and at least one. The rollout is halted.
//	awaitsSignOfLife  There are as many casualties and suspects together. The old units that work are retained.
//	awaitsRequests    Requests have yet to decide. Once an updated unit can take them, the old units that work are retained.
//	awaitsProof       The rollout is untried. Only maxSurge and maxUnavailable hold it.
//	asGood            Nothing speaks against the template.
//
// "rollout continue" overrules worse, awaitsSignOfLife and awaitsRequests, but not awaitsAgents. A drain that retained units hold up gets
// its turn when the rollout yields to it, which is once that has made no progress for longer than a proof.
//
// # Reasons for a removal
//
// A policy proposes a removal, within maxSurge and maxUnavailable. Its reason then decides which units are spared. Sparing the budget means
// that an available unit stays if minAvailable needs it. Except with perAgent, that is at most the replicas that the set wants, so it never
// keeps a set from shrinking.
//
//	reason   spares: busy budget returning retained  the unit
//	forRollout        x     x        x        x      is old
//	forRollback       x     x        x        x      has a template that is worse
//	forDrain          x     x        x        x      is on a drained agent
//	forCasualty       x     x        x        x      would take a template that may be harmful to another agent
//	forCapacity       x     x        x        x      does not serve, and holds what a drain, a wake-up or a successor needs
//	forMismatch       x     x        x        x      is on an agent that its perAgent set no longer matches
//	forIndex          x     x        x               is a member beyond the size of an ordered set
//	forSurplus        x     x                        is a replica too many
//	forSuccessor      x                              is old, and its perAgent set has an available unit on the same agent
//	forSpareMax       x                              exceeds spare.max
//	forStray          x                              has no place: its agent is deleted or has a unit of the same age already, its gang is
//	                                                 incomplete, or it was to be prepared beside a unit and no longer can
//	forUnstarted                                     is not placed, and its agent is deleted or its array has been scaled down
//	forEnd                                           has ended, and is not kept for its log
//
// Among the candidates, a set removes first those without an agent, then the other unavailable ones, sleeping ones, waking ones and
// available ones. Needs.DeletionCost, the spread, the connections and the age break ties, in that order.
//
// # Policies
//
// Replicas first remove the drained units that are unavailable, and then any surplus. They set aside the units on lost agents, except
// casualties that halt the rollout, and reduce replicas by as many. The other active units are outgoing if a drain or the rollout is to
// replace them, even while they are busy, and are otherwise kept. Then:
//
//   - The set creates units until it keeps replicas, as long as its active and terminating units are at most replicas plus maxSurge.
//   - Old units that are unavailable go at once, as long as the old units and the covered places are at least replicas less maxUnavailable.
//   - An idle outgoing unit goes if the covered places exceed replicas. Without a surge, or if successors find no agent or are rejected by
//     the API, it goes if they exceed replicas less maxUnavailable. A drain then ignores maxUnavailable if the spec omits it. The reason is
//     the first of forDrain, forRollback and forRollout that applies.
//
// A set with spare, one Exclusive replica and a whole gang are replicas with other limits. Replicas that sleep replace their awake units
// first, with limits that refer to those, or to as many as fit. Then they replace the sleeping ones with units that are created asleep
// (sleepers.go).
//
// A perAgent set does the same on each matching agent, by default on one at a time and without a surge. It passes over agents that are
// offline. An agent whose unit has been down for a minute takes up no maxUnavailable, unless the template is untested and too few others
// work. Like an ordered set, it tries such a template on one of the places that are down (trials.go).
//
// An ordered set creates its members from the lowest index, each once the one before is available or has run for a while. It stops one at a
// time, from the highest index, and one that works only while all others work and none is offline. A member that later ones wait for tries
// a template only once it has been down for a minute.
//
// Where a unit has to stop before its successor can start, an agent whose runner has Prepare prepares the successor first (successor.go).
//
// # What a set waits for
//
// The messages of its conditions count its units, and then name what applies of this list. Of the waits 7 to 10, which are about the
// template, they name only the first. Units that merely start or stop are no wait, and writes that the API rejects have the condition
// ReplicaFailure. The deadline keeps running, except where the list says otherwise.
//
//  1. A matching agent: no agent could run the template even if it were empty, so no old unit is removed for it.
//  2. The disruption budget: old units are left, and minAvailable allows none to stop.
//  3. Another member: an ordered set takes one step at a time, and so does a perAgent set in an outage. The deadline pauses while they
//     wait to see whether an outage passes.
//  4. A unit that fails: it is replaced or restarted after a back-off.
//  5. A unit that is not ready: it wakes, restarts on request, or has found no agent for five seconds.
//  6. Capacity: successors find no agent, and maxUnavailable lets no old unit stop for them.
//  7. A drain: the rollout has yielded. The reason is WaitingForDrain, and the deadline pauses while the stable template works.
//  8. Requests: the verdict is awaitsRequests. The deadline pauses if only the lack of traffic is to blame.
//  9. Failed agents: there are casualties or suspects.
//  10. The proof: a unit is proving.
//  11. Offline agents: nothing else is left to do, and no unit has been able to try the template or an ordered set needs the agent. The
//     reason is WaitingForAgents, and the deadline pauses.
//  12. Busy units: nothing else is left to do. The reason is WaitingForBusyUnits, even after a success, and the deadline pauses.
//  13. The size of a pool: it has reached spare.max, or delays scaling down.
//  14. A preparation: a successor is being prepared.
//  15. A decision about data: no reason removes a replica whose data is not disposable (replicadata.go). The reason is
//     WaitingForDataDecision, and the deadline pauses.
//
// # Concurrency
//
// triggers.go and pace.go decide when to plan, and refill.go replaces the spare units of a large set between plans.
//
// Two things keep a decision from being outdated when it is carried out. A unit is deleted only in the version that was read, so one that
// has become busy stays. And whatever spends a set's budget holds that set's lock, and reads from the server instead of a cache.
package unitset

// Tested in internal/tests/sets.
