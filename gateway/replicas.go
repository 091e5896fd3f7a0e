package gateway

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// How long a unit is avoided after its dial has failed or hung. The next request would pay for a hanging dial again.
const (
	avoidFor     = time.Second
	avoidSlowFor = 5 * time.Second
)

// placedWithin is how soon a woken unit has an agent, unless the fleet is full or the control plane is in trouble.
const placedWithin = time.Second

// replicas holds the units of a set that have not ended, and chooses among them. It does no I/O, and all its times come from one clock.
type replicas struct {
	status     func(unit any) *agent.UnitStatus
	all, ready []*replica // by name, so that all gateways wake and fill the same units
	outliers   outliers
	templates  templates
	arrivals   int           // how often a unit has appeared, become ready or responded
	intN       func(int) int // as rand.IntN
}

type replica struct {
	unit    kind.Instance
	stage   stage
	wokenAt time.Time // zero unless it is waking, and the gateway has caused or seen the start of the wake-up
	added   bool      // it has yet to start; see additions

	arrival int // the value of replicas.arrivals at its latest arrival

	failed      map[string]failedDial // by port
	lastFailure error                 // at any port, since the unit last became ready

	// Until then, it is likely to crash again under its requests. See relapseTime.
	unstableUntil time.Time

	health

	template *template // as of the latest templates.group

	unconfirmed unreported // see search.confirm
	confirming  bool
}

type failedDial struct {
	err   error
	until time.Time
}

// demand holds the requirements of one request to a set.
type demand struct {
	port        string
	concurrency int                 // above 0
	fills       bool                // units are filled in order, so that the last ones fall asleep
	wakeTime    time.Duration       // a unit that takes longer to wake may never become ready, so another is woken too
	holdTime    time.Duration       // how long it waits for a unit that is starting, while the ready ones are full
	tried       map[types.UID]error // the attempts since the request last waited
	previous    *replica            // the unit that dropped the request, which is being repeated
}

// replace applies a full listing. All changes in it have happened after since.
func (rs *replicas) replace(units []kind.Instance, since time.Time) {
	all := make([]*replica, 0, len(units))
	for _, unit := range units {
		if r := rs.follow(unit, since); r.stage != ended {
			all = append(all, r)
		}
	}
	slices.SortFunc(all, func(a, b *replica) int { return cmp.Compare(a.unit.GetName(), b.unit.GetName()) })
	rs.all, rs.templates.stale = all, true
	rs.ready = slices.DeleteFunc(slices.Clone(all), func(r *replica) bool { return r.stage != ready })
}

// apply applies a watch event, and returns the replica that has changed, or nil.
func (rs *replicas) apply(event client.Event, now time.Time) *replica {
	if event.Type == client.Bookmark {
		return nil
	}
	r := rs.follow(event.Object, now)
	if event.Type == client.Deleted {
		r.stage = ended
	}
	rs.all = place(rs.all, r, r.stage != ended)
	rs.ready = place(rs.ready, r, r.stage == ready)
	rs.templates.stale = true
	return r
}

// follow updates and returns the replica of a unit, and creates one for a new unit.
func (rs *replicas) follow(unit kind.Instance, since time.Time) *replica {
	next := stageInSet(unit, rs.status(unit))
	at, found := find(rs.all, unit)
	if !found || rs.all[at].unit.GetUID() != unit.GetUID() {
		rs.arrivals++
		added := len(rs.all) > 0 && unit.GetAnnotations()[agentapi.AddedAnnotation] != ""
		return &replica{unit: unit, stage: next, arrival: rs.arrivals, added: added}
	}
	r := rs.all[at]
	switch {
	case r.stage == asleep && next == starting && r.wokenAt.IsZero(): // another client has woken it
		r.wokenAt = since
	case next == starting:
	case next == asleep && rs.status(unit).Starts == rs.status(r.unit).Starts: // the dial that wakes it may be on its way
	default:
		r.wokenAt = time.Time{}
	}
	if next == ready && r.stage != ready {
		r.failed, r.lastFailure = nil, nil
		r.restart()
		rs.arrivals++
		r.arrival = rs.arrivals
		if d := relapseTime(unit, rs.status(unit)); d > 0 {
			r.unstableUntil = since.Add(d)
		}
	}
	r.unit, r.stage = unit, next
	return r
}

// relapseTime returns how long to avoid a unit that has become ready again after it failed its template's proof. This is only half the
// duration of the proof, or a template that crashes on requests would pass because it gets none.
func relapseTime(unit kind.Instance, s *agent.UnitStatus) time.Duration {
	if stop := s.LastStop(); stop != nil && unitstate.IsFailure(stop.Reason) && unitstatus.Unproven(unit, s) {
		return agentapi.ProofOf(unit) / 2
	}
	return 0
}

func find(sorted []*replica, unit kind.Instance) (at int, found bool) {
	return slices.BinarySearchFunc(sorted, unit.GetName(), func(r *replica, name string) int { return cmp.Compare(r.unit.GetName(), name) })
}

// place puts a replica into a list if it belongs there, and removes any other of its name.
func place(sorted []*replica, r *replica, belongs bool) []*replica {
	switch at, found := find(sorted, r.unit); {
	case found && belongs:
		sorted[at] = r
	case found:
		return slices.Delete(sorted, at, at+1)
	case belongs:
		return slices.Insert(sorted, at, r)
	}
	return sorted
}

// pickTrial returns a suspect that is due for a trial and could take the request, or nil.
func (rs *replicas) pickTrial(d *demand, requests *limit, now time.Time) *replica {
	for _, r := range rs.outliers.suspects {
		if rs.templates.mixed && r.template.served == 0 && !r.template.worse { // template.allows limits its units' requests together
			continue
		}
		usable := r.stage == ready && r.failure(d, now) == nil && !now.Before(r.unstableUntil)
		certain := rs.templates.mixed && (r.template.worse || r.template.failedAlone >= firstRisked)
		if usable && r.trialDue(rs.outliers.requests, certain, now) && requests.units.taken(r.unit.GetUID()) < requests.units.limit {
			return r
		}
	}
	return nil
}

// pick returns the first ready unit that is below the concurrency, or else the least busy one, or nil.
func (rs *replicas) pick(d *demand, requests *limit, now time.Time) (best *replica, hasCapacity bool) {
	return rs.pickAmong(rs.ready, d, requests, now)
}

func (rs *replicas) pickAmong(units []*replica, d *demand, requests *limit, now time.Time) (best *replica, hasCapacity bool) {
	const rank = math.MaxInt / 8 // outweighs any number of requests
	load := func(r *replica) int {
		if r.failure(d, now) != nil { // it is the last resort, since its kept connections may still work
			return math.MaxInt
		}
		taken := requests.units.taken(r.unit.GetUID())
		switch {
		case rs.outliers.failing(&r.health): // it looks idle, and would attract the requests of siblings that are only slow
			return 4*rank + taken
		case taken >= requests.units.limit: // a suspect is better than a 429
			return 3*rank + taken
		case r.suspect(), now.Before(r.unstableUntil):
			return 2*rank + taken
		case r == d.previous: // it may only have closed an idle connection
			return rank + taken
		}
		return taken
	}
	n, first := len(units), 0
	if n > 1 && !d.fills { // the less busy of two also avoids a machine that has gone silent, long before that counts as lost
		first = rs.intN(n)
		if other := (first + 1 + rs.intN(n-1)) % n; load(units[other]) < load(units[first]) {
			first = other
		}
	}
	least := 0
	for i := range n {
		r := units[(first+i)%n]
		switch current := load(r); {
		case d.tried[r.unit.GetUID()] != nil:
		case current < d.concurrency:
			return r, true
		case best == nil || current < least:
			best, least = r, current
		}
	}
	return best, false
}

// toWake returns the sleeping units that are needed for a number of requests. A unit that starts for any other reason does not count, since
// it may never become ready, whereas a sleeping unit has been ready before.
func (rs *replicas) toWake(d *demand, requests int, now time.Time) []*replica {
	missing := (requests + d.concurrency - 1) / d.concurrency
	if slices.ContainsFunc(rs.ready, (*replica).needsSubstitute) {
		missing++ // only one, since the cause may be common to all units
	}
	var sleeping, suspects, stranded []*replica
	for _, r := range rs.all {
		switch {
		case r.failure(d, now) != nil, d.tried[r.unit.GetUID()] != nil && r.stage == ready, now.Before(r.unstableUntil):
		case r.stage == ready, r.waking(d, now):
			missing--
		case r.stage == asleep && unitstatus.Stranded(rs.status(r.unit)): // once woken, it starts when its data is back
			stranded = append(stranded, r)
		case r.stage == asleep && r.suspect():
			suspects = append(suspects, r)
		case r.stage == asleep:
			sleeping = append(sleeping, r)
		}
	}
	sleeping = slices.Concat(sleeping, suspects, stranded)
	return sleeping[:max(0, min(missing, len(sleeping)))]
}

// growing reports whether a woken unit is likely to be ready soon.
func (rs *replicas) growing(d *demand, now time.Time) bool {
	return slices.ContainsFunc(rs.all, func(r *replica) bool {
		if r.stage == starting && rs.status(r.unit).Agent != "" {
			return now.Sub(r.wokenAt) < d.holdTime
		}
		return r.waking(d, now) && r.lastFailure == nil && now.Sub(r.wokenAt) < placedWithin
	})
}

// outlook returns why no unit has taken a request, which is transient if the request should wait. full is the error of the limit that has
// kept it from the ready units, or nil.
func (rs *replicas) outlook(d *demand, full error, now time.Time) error {
	var passing, rejection, stopping, lasting error
	var waking, returning *replica
	for _, r := range rs.all {
		err := r.failure(d, now)
		if r.stage == ready {
			err = cmp.Or(d.tried[r.unit.GetUID()], full)
		}
		switch {
		case r.stage == draining, r.stage == ready && errors.Is(err, errDraining):
			stopping = errSetDraining
		case r.stage == asleep && r.waking(d, now) && isTransient(r.lastFailure): // it is being tried again
			passing = r.lastFailure
		case r.waking(d, now):
			waking = r
		case r.stage == starting, r.stage == failing:
			returning = r
		case r.stage != ready && r.stage != asleep:
			lasting = cmp.Or(lasting, unavailability(r.stage, rs.status(r.unit)))
		case isTransient(err):
			passing = err
		case err != nil:
			rejection = err
		}
	}
	return cmp.Or[error](passing, rs.whyStarting(waking), rejection, stopping, rs.whyStarting(returning), lasting, errEmptySet)
}

// whyStarting returns why a request waits for a replica, or nil for nil.
func (rs *replicas) whyStarting(r *replica) error {
	if r == nil {
		return nil
	}
	s := rs.status(r.unit)
	if unitstatus.Moving(s) {
		return errSetMoving
	}
	return transient(errSlowSet, &unreadyError{unit: r.unit.GetName(), status: s})
}

// hasOther reports whether a request has an alternative to a slow unit. A unit that has just been slow itself does not count.
func (rs *replicas) hasOther(slow *replica, d *demand, mayWake bool, now time.Time) bool {
	return slices.ContainsFunc(rs.all, func(r *replica) bool {
		return r != slow && (r.stage == ready || (mayWake && r.stage == asleep)) && r.failure(d, now) == nil
	})
}

// noteReached records a unit's response, which is an arrival for the requests that are dialing another unit. A unit whose dials had been
// slow does not count, or requests would bounce between units while all are slow.
func (rs *replicas) noteReached(r *replica) {
	if !errors.Is(r.lastFailure, errSlowDial) {
		rs.arrivals++
		r.arrival, r.lastFailure = rs.arrivals, nil
	}
}

// hasNewcomer reports whether a ready unit has arrived since the given value of arrivals, and has failed no dial since then.
func (rs *replicas) hasNewcomer(slow *replica, arrivals int) bool {
	return slices.ContainsFunc(rs.ready, func(r *replica) bool { return r != slow && r.arrival > arrivals && r.lastFailure == nil })
}

func (r *replica) waking(d *demand, now time.Time) bool { return now.Sub(r.wokenAt) < d.wakeTime }

func (r *replica) fail(err error, port string, now time.Time) {
	if r.failed == nil {
		r.failed = map[string]failedDial{}
	}
	maps.DeleteFunc(r.failed, func(_ string, f failedDial) bool { return !now.Before(f.until) }) // clients can invent ports
	pause := avoidFor
	if errors.Is(err, errSlowDial) {
		pause = avoidSlowFor
	}
	r.failed[port] = failedDial{err, now.Add(pause)}
	r.wokenAt, r.lastFailure = time.Time{}, err
}

// failure returns the error of a recent dial to the same port, or nil.
func (r *replica) failure(d *demand, now time.Time) error {
	if f := r.failed[d.port]; now.Before(f.until) {
		return f.err
	}
	return nil
}
