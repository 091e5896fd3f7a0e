package scheduler

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/controller"
)

// permit calls the Permit plugins, and waits for those that ask to wait. Each plugin is recorded before it is called: its call for another
// unit may allow this one before this call has returned.
func (s *Scheduler) permit(ctx context.Context, c *Cycle, t *Target) *Verdict {
	if len(s.profile(c.Unit).permits) == 0 {
		return nil
	}
	w := &waiting{plugins: make(map[string]bool), done: make(chan *Verdict, 1)}
	s.permits.add(c.Unit.key, w)
	defer s.permits.remove(c.Unit.key, w)
	for _, p := range s.profile(c.Unit).permits {
		s.permits.ask(w, p.name)
		var limit time.Duration
		v := s.calls.call(p.name, "Permit", func() (v *Verdict) { v, limit = p.stage.Permit(ctx, c, t); return v })
		switch {
		case v == nil:
			s.permits.give(w, p.name, nil)
		case v.Code != Wait:
			return v
		default:
			late := time.AfterFunc(limit, func() { s.permits.give(w, p.name, Reject("no permit within %s", limit).by(p.name)) })
			defer late.Stop()
		}
	}
	s.permits.askedAll(w)
	select {
	case v := <-w.done:
		return v
	case <-ctx.Done():
		return Fail(ctx.Err())
	}
}

// Allow approves, on behalf of the named plugin, a unit that is waiting at the Permit extension point. It can be called
// as soon as the plugin's Permit method has been invoked for the unit, even before that method returns. It reports
// whether the unit was waiting for that plugin. With [Workload.More], it applies to the waiting units of all kinds with that key.
func (s *Scheduler) Allow(unit controller.Key, plugin string) bool {
	return s.answerPermit(unit, plugin, nil)
}

// Refuse rejects, on behalf of the named plugin, a unit that is waiting at the Permit extension point. It reports
// whether the unit was waiting for that plugin. With [Workload.More], it applies to the waiting units of all kinds with that key.
func (s *Scheduler) Refuse(unit controller.Key, plugin, reason string) bool {
	return s.answerPermit(unit, plugin, Reject("%s", reason).by(plugin))
}

func (s *Scheduler) answerPermit(unit controller.Key, plugin string, v *Verdict) (waited bool) {
	for _, k := range s.kinds {
		waited = s.permits.answer(unitKey{unit, k}, plugin, v) || waited
	}
	return waited
}

// permits holds the units that are waiting for a permit.
type permits struct {
	mu      sync.Mutex
	waiting map[unitKey]*waiting
}

// waiting is one unit's wait. Its fields are guarded by the mutex of permits.
type waiting struct {
	plugins map[string]bool // those that were called and have not allowed the unit
	asked   bool            // all plugins have been called
	done    chan *Verdict   // one verdict at most
	ended   bool
}

func (p *permits) add(key unitKey, w *waiting) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting[key] = w
}

// remove ends a wait. A later wait, of another object with that name, is not affected.
func (p *permits) remove(key unitKey, w *waiting) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waiting[key] == w {
		delete(p.waiting, key)
	}
}

// drop ends a wait whose unit is gone.
func (p *permits) drop(key unitKey) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w, ok := p.waiting[key]; ok {
		w.end(Fail(errors.New("the unit is gone")))
		delete(p.waiting, key)
	}
}

// reject ends a unit's wait, if it is waiting.
func (p *permits) reject(key unitKey, v *Verdict) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	w, ok := p.waiting[key]
	if !ok || w.ended {
		return false
	}
	w.end(v)
	return true
}

func (p *permits) ask(w *waiting, plugin string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w.plugins[plugin] = true
}

func (p *permits) askedAll(w *waiting) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w.asked = true
	w.endIfGiven()
}

func (p *permits) answer(key unitKey, plugin string, v *Verdict) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	w, ok := p.waiting[key]
	return ok && w.answer(plugin, v)
}

func (p *permits) give(w *waiting, plugin string, v *Verdict) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w.answer(plugin, v)
}

func (w *waiting) answer(plugin string, v *Verdict) bool {
	if !w.plugins[plugin] {
		return false
	}
	delete(w.plugins, plugin)
	if v != nil {
		w.end(v)
	}
	w.endIfGiven()
	return true
}

func (w *waiting) endIfGiven() {
	if w.asked && len(w.plugins) == 0 {
		w.end(nil)
	}
}

func (w *waiting) end(v *Verdict) {
	if !w.ended {
		w.ended = true
		w.done <- v
	}
}
