package unitset

import "fmt"

// Ordered sets and those with PerAgent have places that no other unit can fill: members and agents. One rule limits the places on which
// they try a template. While one is down on it, no further place gets it, unless as many have been down since the rollout began, and that
// place for the whole progress deadline. So a template neither spreads through a passing outage, nor has to repair a quorum with one unit.

// isTrial reports whether a unit has the current template, and does not show that it works. m may be nil.
func (a *assessment) isTrial(m *member) bool {
	return m != nil && a.updated(m) && (!m.works() || a.unserved())
}

// spreads reports whether the current template has passed its proof, so that any unit that is created again may get it.
func (a *assessment) spreads() bool { return !a.halted && a.hasPassed() && !a.unserved() }

// recordDown keeps the number of places that have been down since the rollout began, given how many are now.
func (a *assessment) recordDown(down int32) {
	if progress := a.status.Progress; progress != nil && (a.begins() || down < progress.UnavailableReplicas) {
		progress.UnavailableReplicas = down
	}
}

// mayTry reports whether a further place may get the current template while some are down on it.
func (a *assessment) mayTry(place string, trials int32) bool {
	if trials == 0 || !a.protectsEarlier() {
		return true
	}
	return trials < a.status.Progress.UnavailableReplicas && a.mayRepair(place)
}

// mayRepair reports whether the outage of a place is a reason to give it a template on which another is down. An undo need not wait.
func (a *assessment) mayRepair(place string) bool {
	return a.outages.has(place) && (a.ruling.overruled || a.current.Proven || a.outages.lasted(place, deadlineOf(a.set)))
}

// awaitRepair returns the message of a rollout that waits only for mayRepair to hold for a place that is down on an old template, or "".
// That wait does not use up the rollout's own deadline.
func (a *assessment) awaitRepair(place string, trials int32) string {
	_, down := a.outages.noted[place]
	waits := down && !a.halted && !a.mayTry(place, trials)
	if !waits || trials >= a.status.Progress.UnavailableReplicas {
		return ""
	}
	const text = "%s is down too, and gets this template once that has lasted %s, or you run %s"
	return fmt.Sprintf(text, place, deadlineOf(a.set), a.overrule())
}
