package agent

import (
	"maps"
	"slices"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// stays reports whether the unit's policy is Stay. That is the only part of worker.policy that can change, by a claim.
func (w *worker) stays() bool { return w.policy.OnLost == Stay || w.claimedToStay.Load() }

// followClaim saves what a unit needs to start offline, if a version has turned its policy into Stay.
func (w *worker) followClaim(unit kind.Instance) {
	if s := w.status(unit); w.stays() || s.Policy.OnLost != Stay || stopRequest(unit, s) != nil {
		return
	}
	w.saving <- struct{}{}
	w.saved.newest = unit
	w.claimedToStay.Store(true)
	<-w.saving
	w.savePrepared()
	w.saveInputs()
	if w.started.Load() { // otherwise its start does this
		w.withSaved(w.writeNewest)
	}
}

// savePrepared records the version of a Stay unit for which Runner.Prepare has succeeded. It is called after each change of
// worker.prepared or of the policy.
func (w *worker) savePrepared() {
	w.withSaved(func(*savedUnit) {
		if prepared := w.prepared.Load(); prepared != nil {
			unit := w.kind.Copy(w.withAddresses(*prepared))
			w.kind.Stamp(unit)
			w.save(preparedFile, unit)
		}
	})
}

// saveInputs saves the objects that the unit has read so far.
func (w *worker) saveInputs() {
	i := w.agent.inputs
	i.mu.Lock()
	subscriptions := slices.Collect(maps.Values(w.inputs.subscriptions))
	i.mu.Unlock()
	current := func(sub *subscription) *inputValue {
		i.mu.Lock()
		defer i.mu.Unlock()
		return sub.value
	}
	for _, sub := range subscriptions {
		for saved, value := (*inputValue)(nil), current(sub); value != saved; saved, value = value, current(sub) { // its source also saves
			sub.save(value)
		}
	}
}
