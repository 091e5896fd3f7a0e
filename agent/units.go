package agent

import (
	"context"
	"io"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Units declares a kind whose objects the control plane queues, binds to agents and follows until they end. Agents run it with a [Runner].
// List app.Units among the application's parts, which builds both, and pass further settings, such as ExpireAfter, to its WithSettings.
type Units[U kind.Instance] struct {
	// Kind is the storage version of a kind whose status is a [UnitStatus], or embeds one. It is required.
	Kind kind.Type[U]

	// Needs describes a unit. It is called often and concurrently, must depend only on the unit, and must not change it.
	// The API rejects a unit whose needs are invalid. Nil means the zero value for all.
	//
	// If a new release of the application declares a need that a running unit cannot follow, such as a private port, the unit keeps its
	// earlier needs until its next start, with the event NeedsNotApplied.
	Needs func(U) Needs

	// Sets is a kind from [DefineSet] whose objects keep units of this kind running. It must be in Config.Kinds. Nil means none.
	Sets *kind.Kind

	// ExpireAfter is how long an ended unit is kept before it is deleted. 0 means that it is kept.
	ExpireAfter time.Duration

	// Archive is called before a unit expires, with the remainder of its log, and may take ten minutes. The unit stays until it returns
	// nil, so it can be called more than once, and on any member. It is not called for a unit that a client deletes. Nil means none.
	//
	// For a unit of an array that has succeeded, it is called at once, even if the array keeps the unit.
	Archive func(ctx context.Context, unit U, log io.Reader) error

	// ArchiveAttempt is like Archive, but is called at once for each failed attempt: before each retry of Needs.Retry, and when a unit ends
	// as Failed on an agent. The retry or the expiry waits until it returns nil. Restarts by Policy.Restart are part of one attempt.
	//
	// UnitStatus.LastStop and ExtendedStatus.Usage describe the attempt. Before a retry, the log is limited to Runner.SavedLogBytes, and
	// Usage is cleared after the call. It requires ExpireAfter. Nil means none.
	ArchiveAttempt func(ctx context.Context, unit U, log io.Reader) error
}

// AnyUnits is [Units] of any kind.
type AnyUnits interface{ Untyped() Units[kind.Instance] }

// Untyped implements AnyUnits.
func (u Units[U]) Untyped() Units[kind.Instance] {
	out := Units[kind.Instance]{Kind: kind.Untyped(u.Kind.Kind()), Sets: u.Sets, ExpireAfter: u.ExpireAfter}
	if u.Needs != nil {
		out.Needs = func(unit kind.Instance) Needs { return u.Needs(unit.(U)) }
	}
	if u.Archive != nil {
		out.Archive = func(ctx context.Context, unit kind.Instance, log io.Reader) error {
			return u.Archive(ctx, unit.(U), log)
		}
	}
	if u.ArchiveAttempt != nil {
		out.ArchiveAttempt = func(ctx context.Context, unit kind.Instance, log io.Reader) error {
			return u.ArchiveAttempt(ctx, unit.(U), log)
		}
	}
	return out
}

// Needs holds a unit's requirements for the control plane. The zero value runs on any agent without taints.
type Needs struct {
	// Resources are held on the unit's agent. The API rejects a change of them, or of Policy, while the unit is bound, so they must
	// not depend on its UnitStatus. Only a [Claim] may turn Move into Stay.
	Resources Resources

	// Policy specifies how the unit is run.
	Policy Policy

	// Priority orders the queue, highest first. With Preempts, a unit that does not fit evicts units of lower priority.
	Priority int32
	Preempts bool

	// Selector lists labels that the agent must have, Agent is the name that it must have, and Tolerates lists taints that it may have.
	// A bound unit stays if its agent's labels or taints change, but the API rejects a change of the unit that excludes its agent.
	// Changing Agent to another name evicts the unit, and is rejected only if the unit also gains a Secret.
	Selector  map[string]string
	Agent     string
	Tolerates []string

	// Gang names a group of units in the namespace, of which none is placed until GangSize can be. All must give the same size.
	// Members that have run and ended still count, and expire only after the last. Preempting one member evicts all. Preemption spares a
	// gang that has a busy member, and an evicted member is placed again only while enough members exist.
	Gang     string
	GangSize int

	// WholeGang stops the other members when this one stops without succeeding. If it returns to the queue, after an interruption or by
	// Retry, all start again together, unless one has succeeded. Otherwise they fail with the reason GangFailed.
	// It cannot be combined with Policy.Restart.
	//
	// No member starts again before all of the previous round have stopped, or have lost their agents. A Stay unit keeps its lost agent, so
	// its gang restarts only if that agent has interrupted it. Units that are created after a failure are a new gang, even under the same
	// name.
	//
	// A set of such units stops all of them before it rolls out a template. It cannot have MaxSurge, MaxUnavailable, Spare or PerAgent.
	WholeGang bool

	// Spread keeps the members of the unit's set or gang apart. It is checked when the unit is placed. It has at most four entries, and
	// earlier entries have more weight. Without it, a replica prefers an agent that has no other unit of its set, among equally good ones.
	Spread []Spread

	// Peers lets the unit read the members of its set or gang with Task.Peers. A member of a gang then also gets an [Index].
	Peers bool

	// Data gives the unit a lasting directory, and pins the unit to the machine that has it.
	Data Data

	// Ports are where the unit can be reached, at most 32. Its machine picks the numbers: see [UnitStatus.Address] and [Task.Listen]. The
	// API rejects a change of them while the unit is bound.
	Ports []Port

	// SleepAfter stops a ready unit that has had neither a dialed connection nor an exec for that long: see [ErrAsleep]. The next dial or
	// exec wakes it. It is at least a second, needs a TCP port, and may change at any time. 0 means never.
	//
	// An open connection keeps the unit awake, including one that a gateway keeps for reuse, and so does [Task.KeepAwake]. An agent that
	// cannot reach the control plane keeps its units awake, and one that restarts resets the idle time. A change to 0 wakes the unit, but a
	// suspended one starts only when it is resumed.
	//
	// A sleeping unit frees its resources on the agent, but keeps counting in a ResourceQuota. In its set, it counts as ready for the
	// conditions, and for MinAvailable in a rollout or drain. Sleep uses up neither Policy.MaxStarts nor a retry. A unit that wakes has the
	// reason Waking, and goes ahead of all units of its priority in the queue. WaitTimeout counts from then.
	SleepAfter time.Duration

	// Secrets names Secrets in the unit's namespace that its agent may get until the unit ends. They may depend on UnitStatus.Agent, for a
	// Secret on each machine.
	Secrets []string

	// Suspended evicts the unit and keeps it waiting. Canceled stops it and ends it.
	Suspended, Canceled bool

	// Busy protects the unit from scaling down, rollouts, evacuation and preemption. The API rejects a change that makes a unit busy
	// once it has been asked to stop. Deleting, canceling, suspending or evicting the unit still stops it.
	Busy bool

	// DeletionCost orders units that are otherwise equal when some must stop. The lowest cost goes first.
	//
	// A set removes its unavailable units first, then those with the lowest cost, then those that are least spread, then those with the
	// fewest connections, and then the newest. Preemption takes the lowest priority first, then the lowest cost, and then the latest start.
	DeletionCost int32

	// Timeout limits each run. The agent stops a unit that exceeds it, which then fails with the reason TimedOut. A change applies to a
	// run that is under way. It is at most 365 days. 0 means no limit.
	Timeout time.Duration

	// WaitTimeout limits the time from entering the queue until the start. A unit that exceeds it fails with the reason WaitTimedOut.
	// Suspension and the back-off of a retry do not count. It is at most 365 days. 0 means no limit.
	WaitTimeout time.Duration

	// Retry returns a failed unit to the queue. It cannot be combined with Policy.Restart, which restarts a unit on its agent.
	Retry Retry

	// DrainPeriod is how long dialed connections may delay a planned stop: a removal by the unit's set, an eviction, a suspension, a
	// restart on its agent, or that agent's orderly stop. The unit gets no new ones meanwhile. Runner.BeforeStop and the whole grace
	// period follow. It needs a TCP port, is at most an hour, and may change at any time. 0 means the grace period, and a negative value
	// no delay.
	DrainPeriod time.Duration

	// Tokens names the audiences to which the unit proves its identity, as up to eight DNS names. It has a token for each before it is
	// prepared or started: see [Task.Token]. The API rejects a change of them while the unit is bound.
	Tokens []string
}

// Retry specifies when a unit that has failed is placed again. It prefers an agent on which the unit has not failed. The zero value
// means never.
type Retry struct {
	// Limit is the number of retries, at most 10,000. Interruptions, such as a lost agent, do not count. Policy.MaxStarts still applies.
	Limit int32

	// ExitCodes restricts the retries to runs that end with one of these codes; 124 also matches a Timeout. Nil means any failed run.
	ExitCodes []int32

	// Backoff is the delay before the first retry, at most a day. It doubles for each further one, up to 10 minutes or its own value.
	// 0 means 10 s.
	Backoff time.Duration
}

// Resources are amounts by name, such as {"cpu": 4, "gpu": 1}. The application chooses names and units of measure. An amount is
// between 0 and 2^50, and the name "pods" is reserved.
type Resources map[string]int64

// Offer describes what an agent provides to the units of all its kinds.
type Offer struct {
	// Resources is the agent's capacity. A resource that is not listed has a capacity of zero. If the capacity shrinks, the current units
	// stay.
	Resources Resources

	// Devices lists the IDs of devices by resource name, such as {"gpu": {"0", "1"}}. The capacity of that resource is their
	// number. A unit that requests it learns which it holds from UnitStatus.Devices. Removing an ID withdraws that device.
	//
	// A unit whose device is still in use, as after a crash, waits with the event DeviceInUse. An agent can offer 1,024 IDs, each of up to
	// 128 printable bytes without a comma.
	Devices map[string][]string

	// Labels are matched by Needs.Selector, in addition to the labels of the agent's object, which take precedence.
	// They cannot begin with ReservedLabelPrefix.
	Labels map[string]string

	// Taints keep away the units that do not tolerate them.
	Taints []string

	// Unschedulable keeps new units off the agent, for example because it is unhealthy. Evacuate also evicts the current units, each once
	// it is not busy and the budget of its set allows it.
	Unschedulable, Evacuate bool
}

// Offers adapts a function of the agents' own type for controlplane.Agents.Offer. The function must follow the same rules as Units.Needs.
// With parts, pass it to WithOffer of app.Agents instead.
func Offers[A kind.Instance](offer func(A) Offer) func(kind.Instance) Offer {
	return func(obj kind.Instance) Offer { return offer(obj.(A)) }
}
