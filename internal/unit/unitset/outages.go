package unitset

import (
	"cmp"
	"maps"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// shortOutage is how long a place may be down without being broken. Getting an untested template takes longer: see mayRepair.
	shortOutage = time.Minute

	// maxOutages limits the size of the status. Further places do not count as broken.
	maxOutages = 500
)

// outages maintains SetStatus.UnavailableSince. A place is an agent of a set with PerAgent, or a member of an ordered set.
//
// A unit that is down may be broken, so that trying a template on it costs nothing, or be about to recover. Only time tells, and no unit
// records since when it has been down.
type outages struct {
	stored    map[string]metav1.Time
	noted     map[string]metav1.Time // an outage that a plan does not note is over
	recovered []string               // the places whose outage must be stored as over before their units are removed

	short time.Duration
	now   time.Time
	wake  func(time.Duration)
}

func newOutages(set *set, now time.Time, wake func(time.Duration)) *outages {
	return &outages{
		stored: set.Status.UnavailableSince, noted: map[string]metav1.Time{},
		short: min(shortOutage, deadlineOf(set)/2), now: now, wake: wake,
	}
}

// has reports whether a place has a stored outage.
func (o *outages) has(place string) bool {
	_, found := o.stored[place]
	return found
}

// note begins or continues the outage of a place.
func (o *outages) note(place string) {
	since, found := o.stored[place]
	if !found || since.Sub(o.now) > maxSkew {
		since = *stamp(o.now)
	}
	o.noted[place] = since
	o.passed(since, o.short)
}

// end ends the outage of a place whose unit the plan removes. Later plans could not tell that it was over.
func (o *outages) end(place string) {
	delete(o.noted, place)
	if o.has(place) {
		o.recovered = append(o.recovered, place)
	}
}

// broken reports whether the stored outage of a place is no longer a short one.
func (o *outages) broken(place string) bool { return o.lasted(place, o.short) }

// lasted reports whether a place has a stored outage of some length.
func (o *outages) lasted(place string, length time.Duration) bool {
	return o.has(place) && o.passed(o.stored[place], length)
}

// passed reports whether some time has passed, and otherwise asks for a plan when it has.
func (o *outages) passed(since metav1.Time, length time.Duration) bool {
	left := since.Add(length).Sub(o.now)
	o.wake(left)
	return left <= 0
}

// longest returns the noted outages that the status keeps.
func (o *outages) longest() map[string]metav1.Time {
	if len(o.noted) <= maxOutages {
		return o.noted
	}

	places := slices.SortedFunc(maps.Keys(o.noted), func(a, b string) int {
		return cmp.Or(o.noted[a].Compare(o.noted[b].Time), cmp.Compare(a, b))
	})
	for _, place := range places[maxOutages:] {
		delete(o.noted, place)
	}
	return o.noted
}

// isDown reports whether a place is down if it has a unit, which may be nil. The starts of a crash loop do not end an outage.
func (a *assessment) isDown(place string, m *member) bool {
	return !m.works() || (a.outages.has(place) && a.onTrial(m))
}
