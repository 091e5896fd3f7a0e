// Package unitset is the control plane's side of agent.Set: the validation of a set kind, its controller and its disruption budget.
//
// A set owns its units directly. A label names each unit's template, and the set's status holds the templates, each as a revision.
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
// An array has no rollouts, and is planned by array.go alone.
//
// # Templates
//
// The current template is the one in the spec. A unit that has it is updated, and any other is old. The stable template is the last one
// whose rollout has succeeded. A template is trusted if it is the set's first, the stable one, or, outside an ordered set, one that has
// served before. A rollout is untried until one of its units is available or asleep.
//
// A rollout is halted while the set is paused, after its deadline, while it yields to a drain, and while its casualties use up
// maxUnavailable. A halted set replaces no old unit for the rollout, and keeps its size with the stable template. It still scales, and
// still drains. The deadline passes when no further updated unit has become available for progressDeadlineSeconds. It halts the rollout
// until the set is paused and resumed, is told to continue, or gets another template. It does not roll back.
//
// A rollout succeeds, and its template becomes stable, when its units are available or resting, and only old units that are busy or on lost
// agents are left. The loss of units or agents starts no rollout, and leaves the condition Updated true.
//
// # Classes of units
//
// A unit has exactly one class. The columns say what it counts toward: the size of its set, readyReplicas, availableReplicas, minAvailable,
// and the evidence that its template works.
//
//	class            size ready available budget works  the unit
//	available         x     x       x       x      x    is ready, and has passed its proof
//	proving           x     x                           is ready, but in minReadySeconds or its proof, or its agent is silent
//	asleep            x                     x      x    sleeps, and would wake for a request
//	stranded          x                            x    sleeps, and cannot wake because its agent or its data is offline
//	waking            x                                 was woken, and has yet to become ready, to fail, or to find no agent
//	stoppingToSleep   x                                 is being stopped because it is idle
//	suspended         x                                 is not ready because it has Needs.Suspended
//	unready           x                                 is anything else: queued, starting, failing, restarting, or on a lost agent
//	ended                                               has ended; it is replaced after a back-off
//	terminating                                         is deleted and may still run, so it takes up maxSurge
//	gone                                                is deleted, and holds nothing
//
// The units that count toward the size are active. Apart from its class, a unit can be:
//
//   - busy, if it is claimed or has Needs.Busy. An available unit that is not busy is idle.
//   - offline, if it waits for a lost agent or for its data. One on a lost agent keeps its place, and the rollout proceeds as if the set
//     were that much smaller.
//   - resting, if it is unavailable on purpose, because it sleeps, is suspended or is claimed. It then covers its place as an available unit
//     does, and takes up no maxUnavailable. Updated units rest only once their template is no longer untried, and old ones only if they are
//     busy or the rollout is halted.
//   - returning, if it is waking, is stopping to sleep, has only just become ready after a sleep, or restarts on request during a drain.
//   - retained, if it is old and the verdict keeps it: see below.
//   - a casualty, if it is updated, and its agent has failed since it got the template. It takes up maxUnavailable until that agent
//     returns, or an operator deletes the agent or the unit. A unit whose agent is only silent is a suspect, and takes that up meanwhile.
//
// The proof of a template that is not trusted lasts minReadySeconds, or else ten seconds, and needs the agent's confirmation. It applies
// to the first units of a rollout, and to all if the set is ordered or has minReadySeconds.
//
// # Verdicts
//
// Every plan of a rollout judges its template anew, and takes the first verdict that applies.
//
//	worse             it fails more requests than the stable one. The set plans as for an undo, even while it is paused, but keeps its
//	                  spec. Units with lasting data are retained.
//	awaitsAgents      casualties use up maxUnavailable, or there is one in an ordered set. The rollout is halted.
//	awaitsSignOfLife  casualties and suspects together do. The old units that work are retained.
//	awaitsRequests    requests have yet to decide. Once an updated unit can take them, the old units that work are retained.
//	awaitsProof       the rollout is untried. Only maxSurge and maxUnavailable hold it.
//	asGood            nothing speaks against the template.
//
// "rollout continue" overrules worse, awaitsSignOfLife and awaitsRequests, but not awaitsAgents.
//
// # Reasons for a removal
//
// A policy proposes a removal, within maxSurge and maxUnavailable. Its reason then decides which units are spared. Sparing the budget means
// that an available unit stays if minAvailable needs it.
//
//	reason           spares: busy budget returning retained  the unit
//	forRollout                x     x        x        x      is old
//	forRollback               x     x        x        x      has a template that is worse
//	forDrain                  x     x        x        x      is on an agent that is drained or leaves
//	forCasualty               x     x        x        x      would take a template that may be harmful to another agent
//	forCapacity               x     x        x        x      does not serve, and holds what a drain, a wake-up or a successor needs
//	forMismatch               x     x        x        x      is on an agent that its perAgent set no longer matches
//	forIndex                  x     x        x               is a member beyond the size of an ordered set
//	forSurplus                x     x                        is a replica too many
//	forSuccessor              x                              is old, and its perAgent set has an available unit on the same agent
//	forSpareMax               x                              exceeds spare.max
//	forStray                  x                              has no place: it is a second unit on an agent, its agent is deleted, its
//	                                                         gang is incomplete, or it was to succeed a unit and no longer can
//	forUnstarted                                             is not placed, and its agent is deleted or its array has been scaled down
//	forEnd                                                   has ended, and is not kept for its log
//
// No reason spares minAvailable in a set that is scaled below it, since that budget is at most the set's size. Among the candidates, a set
// removes first those without an agent, then the other unavailable ones, sleeping ones, waking ones and available ones. Needs.DeletionCost,
// the spread, the connections and the age break ties, in that order.
//
// # Policies
//
//   - Replicas create successors first, as far as maxSurge allows, and remove an old or drained unit once its successor is available. They
//     spend maxUnavailable on available units only if there is no surge, or successors find no agent or are rejected by the API. A drain then
//     observes maxUnavailable only if that is set. A set with spare, one Exclusive replica and a whole gang are replicas with other limits.
//     Replicas that sleep replace their awake units first, and create the others asleep (sleepers.go).
//   - A perAgent set does the same on each matching agent, by default one agent at a time and without a surge. It passes over agents that are
//     offline, and an agent whose unit has been down for a minute takes up no maxUnavailable.
//   - An ordered set stops one member at a time, from the highest index, and an available one only while all others work.
//
// Where a unit has to stop before its successor can start, an agent that prepares units prepares the successor first (successor.go).
//
// # What a set waits for
//
// Its conditions name what applies, in this order. Of the waits 6 to 9, which are about the template, they name only the first. The progress
// deadline keeps running, except where the list says so.
//
//  1. A matching agent: no agent could run the template, so no old unit is removed for it.
//  2. The disruption budget: minAvailable allows no further unit to stop.
//  3. Another member: an ordered set takes one step at a time. The deadline pauses while it waits for an outage to last.
//  4. A unit that fails: it is replaced or restarted after a back-off.
//  5. A unit that is not ready: it wakes, restarts, or is not placed.
//  6. A drain: a rollout that makes no progress yields to it. The deadline pauses while the stable template works.
//  7. Requests: the verdict is awaitsRequests. The deadline pauses if only the lack of traffic is to blame.
//  8. Failed agents: there are casualties or suspects.
//  9. The proof: a ready unit has to stay ready, or its agent to confirm that.
//  10. Offline agents: nothing else is left to do. The deadline pauses.
//  11. Busy units: nothing else is left to do. The deadline pauses.
//  12. The size of a pool: it has reached spare.max, or delays scaling down.
//  13. A preparation: a successor is being prepared.
//
// # Concurrency
//
// triggers.go and pace.go decide when to plan, and refill.go replaces the spare units of a large set between plans.
//
// Two things keep a decision from being outdated when it is carried out. A unit is deleted only in the version that was read, so one that
// has become busy stays. And whatever spends a set's budget holds that set's lock, and reads from the server instead of a cache.
package unitset
