package scheduler

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// permits holds the waits of units for a permit. One that a plugin has refused stays until the unit's next attempt, to explain it.
type permits struct {
	mu      sync.Mutex
	waiting map[unitKey]*waiting
}

func (p *permits) add(u *Unit, target string, epochs *epochs) *waiting {
	w := &waiting{
		unit: u, target: target, pending: map[string]pendingPermit{}, done: make(chan struct{}), targetChanged: make(chan struct{}, 1),
		epochs: epochs,
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting[u.key] = w
	return w
}

// get returns the wait of a unit, or nil.
func (p *permits) get(key unitKey) *waiting {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.waiting[key]
}

// of is get for an object that a caller has passed, which may be another version than the one that waits.
func (p *permits) of(u *Unit) *waiting {
	if w := p.get(u.key); w != nil && !outdates(w.unit, u) {
		return w
	}
	return nil
}

// remove forgets a wait. A later wait, of another object with that name, is not affected.
func (p *permits) remove(w *waiting) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waiting[w.unit.key] == w {
		delete(p.waiting, w.unit.key)
	}
}

// drop ends and forgets the wait of a unit, if it has one.
func (p *permits) drop(key unitKey) {
	if w := p.get(key); w != nil {
		w.reject(outdatedBy("the unit has changed"))
		p.remove(w)
	}
}

// unitChanged drops the wait of a queued unit if the change outdates it.
func (p *permits) unitChanged(now *Unit) {
	if w := p.get(now.key); w != nil && outdates(w.unit, now) {
		w.reject(outdatedBy("the unit has changed"))
		p.remove(w)
	}
}

// targetChanged makes the units that wait on a target check it again.
func (p *permits) targetChanged(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range p.waiting {
		if w.target == name {
			rungroup.Notify(w.targetChanged)
		}
	}
}

// waiting is one attempt's wait for permits. It ends once, and the first verdict counts. answer, reject and obstacle accept a nil receiver,
// which stands for no wait.
type waiting struct {
	unit          *Unit
	target        string
	done          chan struct{} // closed when it has ended
	targetChanged chan struct{}
	epochs        *epochs // each change of obstacle's result ends one

	mu      sync.Mutex
	pending map[string]pendingPermit // the plugins that were called and have not answered
	asked   bool                     // all plugins have been called
	verdict *Verdict                 // once it has ended; nil means that the unit is permitted
}

// pendingPermit is zero until the plugin has asked to wait.
type pendingPermit struct {
	reason   string
	deadline time.Time
}

func (w *waiting) ask(plugin string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pending[plugin] = pendingPermit{}
}

// await records why and how long a plugin waits, unless it has answered already.
func (w *waiting) await(plugin, reason string, deadline time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, pending := w.pending[plugin]; pending {
		w.pending[plugin] = pendingPermit{reason: reason, deadline: deadline}
		w.epochs.end()
	}
}

// askedAll notes that no further plugin is called, and reports whether the wait has ended.
func (w *waiting) askedAll() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.asked = true
	if len(w.pending) == 0 {
		w.endLocked(nil)
	}
	return rungroup.IsClosed(w.done)
}

// answer records a plugin's verdict, and reports whether the unit was waiting for it.
func (w *waiting) answer(plugin string, v *Verdict) bool {
	if w == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, pending := w.pending[plugin]; !pending || rungroup.IsClosed(w.done) {
		return false
	}
	delete(w.pending, plugin)
	w.epochs.end()
	if v != nil || (w.asked && len(w.pending) == 0) {
		w.endLocked(v)
	}
	return true
}

// reject ends the wait with an objection, and reports whether the unit was still waiting. Nil is no objection, and does nothing.
func (w *waiting) reject(v *Verdict) bool {
	if w == nil || v == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.endLocked(v)
}

func (w *waiting) endLocked(v *Verdict) bool {
	if rungroup.IsClosed(w.done) {
		return false
	}
	w.verdict = v
	close(w.done)
	w.epochs.end()
	return true
}

func (w *waiting) result() *Verdict {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.verdict
}

// obstacle describes the plugin that the unit waits for, with the code Wait, or else the one that has refused it. It may be nil. The text
// has a deadline instead of the time left, so that a status that shows it is written once.
func (w *waiting) obstacle() *Verdict {
	if w == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if rungroup.IsClosed(w.done) {
		v := w.verdict
		if v == nil || v.Code == Failed || sentBack(v) {
			return nil
		}
		return &Verdict{Code: v.Code, Plugin: v.Plugin, Reason: whyRefused(v, w.target)}
	}

	for _, plugin := range slices.Sorted(maps.Keys(w.pending)) {
		p := w.pending[plugin]
		if p.deadline.IsZero() {
			continue
		}
		why := fmt.Sprintf("it waits for plugin %s to permit it on %s, until %s", plugin, w.target, p.deadline.UTC().Format(time.RFC3339))
		if p.reason != "" {
			why += ": " + p.reason
		}
		return &Verdict{Code: Wait, Plugin: plugin, Reason: why}
	}
	return nil
}

// sentBack reports whether the scheduler itself has ended a wait.
func sentBack(v *Verdict) bool { return v.Plugin == preemption || v.Plugin == outdated }

func whyRefused(v *Verdict, target string) string {
	return v.Plugin + " refused " + target + ": " + v.Reason
}
