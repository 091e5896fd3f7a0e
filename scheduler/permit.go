package scheduler

import (
	"context"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"

	"github.com/keelson-dev/keelson/controller"
)

// permitEventDelay is how long a unit waits for a permit before it gets an event. Shorter waits cost no write.
const permitEventDelay = 3 * time.Second

// outdated is the plugin name in the verdict on a decision that no longer holds, because its unit or its target has changed during the wait
// for a permit. That is no failure, and the unit is decided again.
const outdated = "outdated decision"

func outdatedBy(reason string) *Verdict { return Reject("%s", reason).by(outdated) }

// permit calls the Permit plugins, and waits for those that ask to wait. Each plugin is recorded before it is called: its call for another
// unit may allow this one before this call has returned.
func (s *Scheduler) permit(ctx context.Context, e *entry, c *Cycle, t *Target) (result *Verdict) {
	if len(s.profile(c.Unit).permits) == 0 {
		return nil
	}
	w := s.permits.add(c.Unit, t.Name, &s.queue.epochs)
	c.permit = w
	defer func() {
		w.reject(result) // if it has not ended yet, a later approval must not appear to count
		if w.obstacle() == nil {
			s.permits.remove(w)
		}
	}()
	if now := s.queue.unitOf(e); now == nil || outdates(c.Unit, now) { // the informer has reported it before the wait was added
		return outdatedBy("the unit has changed")
	}

	for _, p := range s.profile(c.Unit).permits {
		w.ask(p.name)
		var limit time.Duration
		v := s.calls.call(p.name, "Permit", func() (v *Verdict) { v, limit = p.stage.Permit(ctx, c, t); return v })
		switch {
		case v == nil:
			w.answer(p.name, nil)
		case v.Code != Wait:
			return v
		default:
			w.await(p.name, v.Reason, time.Now().Add(limit))
			late := time.AfterFunc(limit, func() { w.answer(p.name, Reject("no permit within %s", limit).by(p.name)) })
			defer late.Stop()
		}
	}
	if w.askedAll() {
		return w.result()
	}
	return s.awaitPermit(ctx, w, c, t)
}

// awaitPermit waits until the plugins have answered, or the unit can no longer be bound to the target.
func (s *Scheduler) awaitPermit(ctx context.Context, w *waiting, c *Cycle, t *Target) *Verdict {
	var gangFailed <-chan struct{}
	if c.gang != nil {
		gangFailed = c.gang.prepared.failed
	}
	announce := time.NewTimer(permitEventDelay)
	defer announce.Stop()
	stillSuits := s.followTarget(c.Unit, t)

	w.reject(stillSuits())
	for {
		select {
		case <-w.done:
			return w.result()
		case <-w.targetChanged:
			w.reject(stillSuits())
		case <-gangFailed: // otherwise the others would count on this member when they are decided again
			w.reject(outdatedBy("too few members of its gang can be bound"))
		case <-announce.C:
			if v := w.obstacle(); v != nil && s.queue.news(c.Unit.key, v.Reason) {
				s.recorder.Event(c.Unit.Object, corev1.EventTypeNormal, "WaitingForPermit", "%s", v.Reason)
			}
		case <-ctx.Done():
			return Fail(ctx.Err())
		}
	}
}

// followTarget returns a function that objects once the target is gone, or has changed so that it excludes the unit.
func (s *Scheduler) followTarget(u *Unit, decided *Target) func() *Verdict {
	plugins, checked := s.profile(u).all, decided.Object
	return func() *Verdict {
		now, exists := s.cache.take().Target(decided.Name)
		if !exists {
			return outdatedBy("its target is gone")
		}
		if now.Object == checked {
			return nil
		}
		checked = now.Object
		for _, v := range s.exclusions(plugins, u, now) {
			same := func(before *Verdict) bool { return before.Plugin == v.Plugin && before.Reason == v.Reason }
			if v.Code == Unresolvable && !slices.ContainsFunc(s.exclusions(plugins, u, decided), same) {
				return outdatedBy(v.Reason)
			}
		}
		return nil
	}
}

// outdates reports whether a unit has changed so that an earlier decision, and a permit for it, no longer count. The status does not
// matter, since the wait itself is reported there. Neither do the labels and annotations of pods, which plugins commonly write in Reserve.
func outdates(decided, now *Unit) bool {
	a, b := decided.Object, now.Object
	if !sameUID(a, b) || !decided.Kind().SameSpec(a, b) || !equality.Semantic.DeepEqual(&decided.Pod.Spec, &now.Pod.Spec) {
		return true
	}
	sameMetadata := maps.Equal(a.GetLabels(), b.GetLabels()) && maps.Equal(a.GetAnnotations(), b.GetAnnotations())
	return decided.key.kind.StrictBind && !sameMetadata
}

// unitOf returns the latest version of an entry's unit, or nil if it no longer waits.
func (q *queue) unitOf(e *entry) *Unit {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.entries[e.unit.key] != e {
		return nil
	}
	return e.unit
}

// explainPermit corrects the explanation of a unit that waits for a permit, or that would be placed if it had not been refused one.
func (s *Scheduler) explainPermit(u *Unit, e *Explanation) {
	w := s.permits.of(u)
	v := w.obstacle()
	if v == nil || (v.Code != Wait && e.Chosen == "") {
		return
	}
	e.Chosen, e.Message = "", v.Reason
	if v.Code == Wait { // the capacity that it holds has been counted against it
		e.Nominated, e.HeldBy, e.ReservedFor = w.target, "", nil
	}
	for i, t := range e.Targets {
		e.Targets[i].Victims, e.Targets[i].Violations = nil, 0
		if t.Target == w.target {
			e.Targets[i] = TargetVerdict{Target: t.Target, Reasons: []Verdict{*v}}
		}
	}
}

// Allow approves the cycle's unit on behalf of the named plugin. It can be called from any goroutine, as soon as the plugin's Permit method
// has been invoked with the cycle. It reports false if this attempt no longer waits for the plugin: see [Permit].
func (c *Cycle) Allow(plugin string) bool { return c.permit.answer(plugin, nil) }

// Refuse is like [Cycle.Allow], but rejects the unit, which is tried again later.
func (c *Cycle) Refuse(plugin, reason string) bool {
	return c.permit.answer(plugin, Reject("%s", reason).by(plugin))
}

// Allow is [Cycle.Allow] for the current attempt of a unit. With [Workload.More], it applies to the waiting units of all kinds with that
// key.
func (s *Scheduler) Allow(unit controller.Key, plugin string) bool {
	return s.answerPermit(unit, plugin, nil)
}

// Refuse is likewise [Cycle.Refuse] for the current attempt of a unit.
func (s *Scheduler) Refuse(unit controller.Key, plugin, reason string) bool {
	return s.answerPermit(unit, plugin, Reject("%s", reason).by(plugin))
}

func (s *Scheduler) answerPermit(unit controller.Key, plugin string, v *Verdict) (waited bool) {
	for _, k := range s.kinds {
		waited = s.permits.get(unitKey{unit, k}).answer(plugin, v) || waited
	}
	return waited
}
