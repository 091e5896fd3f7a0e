package unitset

import (
	"cmp"
	"maps"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// A unit that is down may be broken, so that trying a template on it costs nothing, or be about to recover. Only time tells, and no unit
// records since when it has been down. So the sets whose units have places do that in SetStatus.UnavailableSince. A place is an agent of
// a set with PerAgent, or a member of an ordered set.

const (
	// shortOutage is how long a place may be down without being broken. An ordered set waits longer: see mayRepair.
	shortOutage = time.Minute

	// maxOutages limits the size of the status. Further places do not count as broken.
	maxOutages = 500
)

// inOutage reports whether the stored status has an outage of a place.
func (p *plan) inOutage(place string) bool {
	_, found := p.set.Status.UnavailableSince[place]
	return found
}

// isDown reports whether a place is down if it has a unit, which may be nil. The starts of a crash loop do not end an outage.
func (p *plan) isDown(place string, m *member) bool {
	return !p.up(m) || (p.inOutage(place) && p.onTrial(m))
}

// noteOutage begins or continues the outage of a place. Those that a plan does not note are over.
func (p *plan) noteOutage(place string) {
	since, found := p.set.Status.UnavailableSince[place]
	if !found || since.Sub(p.now) > maxSkew {
		since = metav1.NewTime(p.now).Rfc3339Copy()
	}
	if p.status.UnavailableSince == nil {
		p.status.UnavailableSince = map[string]metav1.Time{}
	}
	p.status.UnavailableSince[place] = since
	p.wake(p.untilBroken(since))
}

// endOutage ends the outage of a place whose unit the plan removes. Later plans could not tell that it was over.
func (p *plan) endOutage(place string) {
	delete(p.status.UnavailableSince, place)
	if p.inOutage(place) {
		p.recovered = append(p.recovered, place)
	}
}

func (p *plan) untilBroken(since metav1.Time) time.Duration {
	return max(0, since.Add(min(shortOutage, deadlineOf(p.set)/2)).Sub(p.now))
}

// broken reports whether the stored outage of a place is no longer a short one.
func (p *plan) broken(place string) bool {
	return p.lasted(place, min(shortOutage, deadlineOf(p.set)/2))
}

// lasted reports whether a place has a stored outage of some length.
func (p *plan) lasted(place string, length time.Duration) bool {
	since, found := p.set.Status.UnavailableSince[place]
	left := since.Add(length).Sub(p.now)
	p.wake(left)
	return found && left <= 0
}

// pruneOutages keeps the longest outages.
func pruneOutages(since map[string]metav1.Time) {
	if len(since) <= maxOutages {
		return
	}
	places := slices.SortedFunc(maps.Keys(since), func(a, b string) int {
		return cmp.Or(since[a].Compare(since[b].Time), cmp.Compare(a, b))
	})
	for _, place := range places[maxOutages:] {
		delete(since, place)
	}
}
