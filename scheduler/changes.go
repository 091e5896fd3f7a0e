package scheduler

import (
	"maps"
	"slices"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// mine reports whether a unit is waiting for this scheduler.
func (s *Scheduler) mine(u *Unit) bool {
	name := u.Pod.Spec.SchedulerName
	return (s.profiles[name] != nil || name == "") && u.target() == "" && u.Object.GetDeletionTimestamp() == nil &&
		!u.finished() && len(u.Pod.Spec.SchedulingGates) == 0
}

// unitChanged handles a unit's new state: it is on a target, queued, or ignored.
func (s *Scheduler) unitChanged(k *unitKind, old, obj kind.Instance) {
	defer s.queue.epochs.end() // a waiting unit causes no event, but matters to its gang
	if obj == nil {
		s.ended.forget(k.key(old))
		s.cache.noteData(k.key(old), nil)
		s.unitGone(k.key(old))
		return
	}
	u, v := s.unitOf(k, obj)
	if v != nil { // it keeps the resources that it had
		s.queue.remove(k.key(obj))
		s.permits.drop(k.key(obj))
		s.log.Warn("cannot read a unit", zap.Stringer("unit", k.key(obj)), zap.String("reason", v.Reason))
		s.recorder.Event(obj, corev1.EventTypeWarning, "FailedScheduling", "%s", v.failure())
		return
	}
	s.noteEnded(u)
	s.cache.noteData(u.key, u)
	switch {
	case u.finished():
		s.unitGone(u.key)
	case u.target() != "":
		s.changes.Lock()
		defer s.changes.Unlock()
		s.queue.remove(u.key)
		s.permits.drop(u.key)
		before := s.cache.placement(u.key)
		was := s.cache.place(u, u.target(), false)
		if before.unit != nil && before.target != u.target() {
			s.queue.happened(Event{Kind: UnitGone, Unit: before.unit})
		}
		if kept := s.cache.nominate(u, ""); kept != "" && kept != u.target() {
			s.queue.happened(Event{Kind: UnitGone, Unit: u}) // its reservation elsewhere is released
		}
		s.queue.happened(Event{Kind: UnitChanged, Unit: u, Was: was})
	case s.mine(u):
		changed := old == nil || differs(k.Units, old, obj)
		s.changes.Lock()
		defer s.changes.Unlock()
		s.unplace(u.key)
		before, target := s.cache.claimOf(u.key), s.claimed(old, u)
		s.claim(u, target)
		if target != "" && target != before {
			s.queue.isolate(u.key)
		}
		s.queue.put(u, changed)
		s.permits.unitChanged(u)
	default:
		s.changes.Lock()
		defer s.changes.Unlock()
		s.queue.remove(u.key)
		s.permits.drop(u.key)
		s.unplace(u.key)
		s.claim(u, "")
	}
}

// unplace frees the capacity of a unit that is no longer bound.
func (s *Scheduler) unplace(key unitKey) {
	if left := s.cache.unplace(key); left != nil {
		s.queue.happened(Event{Kind: UnitGone, Unit: left})
	}
}

// claimed returns the target on which capacity is reserved for a waiting unit. A new nomination in its object wins, as after a restart or a
// write by another client. Otherwise the scheduler's own nomination applies, since its write may not have arrived yet.
func (s *Scheduler) claimed(old kind.Instance, u *Unit) string {
	now, before := u.Pod.Status.NominatedNodeName, ""
	if old != nil {
		s.calls.call(workload, "Pod", func() *Verdict {
			if pod, _, err := u.key.kind.Read(old); err == nil {
				before = pod.Status.NominatedNodeName
			}
			return nil
		})
	}
	if now != before {
		return now
	}
	return s.cache.claimOf(u.key)
}

func (s *Scheduler) unitGone(key unitKey) {
	s.changes.Lock()
	defer s.changes.Unlock()
	s.queue.remove(key)
	s.permits.drop(key)
	if gone := s.cache.remove(key); gone != nil {
		s.queue.happened(Event{Kind: UnitGone, Unit: gone})
	}
}

// differs reports whether a change to a unit or target could affect a decision. Plugins may read any field, so it only ignores the fields
// that agents and the scheduler itself write constantly.
func differs(k *kind.Kind, a, b kind.Instance) bool {
	return !equality.Semantic.DeepEqual(essence(k, a), essence(k, b))
}

func essence(k *kind.Kind, obj kind.Instance) kind.Instance {
	obj = k.Copy(obj)
	obj.SetResourceVersion("")
	obj.SetManagedFields(nil)
	switch o := obj.(type) {
	case *corev1.Pod:
		o.Status = corev1.PodStatus{ResourceClaimStatuses: o.Status.ResourceClaimStatuses} // the names of its claims
	case *corev1.Node:
		for i := range o.Status.Conditions {
			o.Status.Conditions[i].LastHeartbeatTime = metav1.Time{}
		}
		o.Status.Images, o.Status.VolumesInUse, o.Status.VolumesAttached = nil, nil, nil
	}
	return obj
}

func (s *Scheduler) targetChanged(old, obj kind.Instance) {
	if obj == nil {
		s.targetGone(old.GetName())
		return
	}
	t, v := s.target(obj)
	if v != nil {
		s.log.Warn("cannot read a target", zap.String("target", obj.GetName()), zap.String("reason", v.Reason))
		s.report(obj, v)
		s.targetGone(obj.GetName())
		return
	}
	s.changes.Lock()
	defer s.changes.Unlock()
	known, now := s.cache.setTarget(t)
	switch {
	case known == nil:
		s.queue.happened(Event{Kind: TargetAdded, New: now})
	case differs(s.cfg.Workload.Targets, known.Object, obj):
		s.queue.happened(Event{Kind: TargetChanged, Old: known, New: now})
		s.permits.targetChanged(t.Name)
	}
}

func (s *Scheduler) targetGone(name string) {
	s.changes.Lock()
	defer s.changes.Unlock()
	s.cache.removeTarget(name)
	s.permits.targetChanged(name)
	s.queue.happened(Event{Kind: targetRemoved})
	s.displace(name, func(*Unit) bool { return true })
}

// couldHelp asks the plugins that rejected a unit whether an event could change their verdict.
func (s *Scheduler) couldHelp(rejectedBy []string, u *Unit, e Event) bool {
	spec := &u.Pod.Spec
	switch e.Kind {
	case OtherChanged:
		helps := slices.Contains(rejectedBy, e.by)
		if helps {
			s.outdated.Store(true)
		}
		return helps
	case quotaReleased:
		held := slices.ContainsFunc(s.profile(u).holders, func(p named[Holder]) bool { return slices.Contains(rejectedBy, p.name) })
		return held && u.key.Namespace == e.Unit.key.Namespace
	case UnitChanged:
		if e.exposes(u) {
			return true
		}
	case targetRemoved: // it may have been the emptiest domain
		return len(spec.TopologySpreadConstraints) > 0
	case unitAssumed:
		if len(spec.TopologySpreadConstraints) == 0 && (spec.Affinity == nil || spec.Affinity.PodAffinity == nil) {
			return false
		}
		e.Kind = UnitChanged
	case TargetAdded, TargetChanged: // a gang may have lacked a target in its topology, which no filter reports
		if slices.Contains(rejectedBy, u.gang.plugin) && (e.Old == nil || !maps.Equal(e.Old.Node.Labels, e.New.Node.Labels)) {
			return true
		}
	}
	if len(rejectedBy) == 0 {
		return e.Kind == TargetAdded // there was no target to evaluate
	}
	for _, name := range rejectedBy {
		r, ok := s.profile(u).plugin(name).(Requeuer)
		helps := true // also when it panics
		if ok {
			s.calls.call(name, "Requeue", func() *Verdict { helps = r.Requeue(u, e); return nil })
		}
		if helps {
			return true
		}
	}
	return false
}

// speculative reports whether an event frees no capacity, and could help a unit only in the view of plugins that are not Requeuers.
func (s *Scheduler) speculative(rejectedBy []string, u *Unit, e Event) bool {
	if e.Kind != UnitChanged && e.Kind != unitAssumed {
		return false
	}
	requeuers := slices.DeleteFunc(slices.Clone(rejectedBy), func(name string) bool {
		_, ok := s.profile(u).plugin(name).(Requeuer)
		return !ok
	})
	return !s.couldHelp(requeuers, u, e)
}
