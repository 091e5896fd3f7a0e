package scheduler

import (
	"cmp"
	"strconv"
	"strings"
	"sync"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/controller"
)

// endedMembers holds the members of gangs that have succeeded or failed and still exist. The zero value is empty.
type endedMembers struct {
	mu     sync.Mutex
	gangOf map[unitKey]gang
	byGang map[gang]map[unitKey]endedMember
}

type endedMember struct {
	owner     types.UID
	succeeded bool
}

func (e *endedMembers) add(u *Unit) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.gangOf == nil {
		e.gangOf, e.byGang = map[unitKey]gang{}, map[gang]map[unitKey]endedMember{}
	}
	if e.byGang[u.gang] == nil {
		e.byGang[u.gang] = map[unitKey]endedMember{}
	}
	e.gangOf[u.key] = u.gang
	e.byGang[u.gang][u.key] = endedMember{u.owner(), u.Pod.Status.Phase == corev1.PodSucceeded}
}

func (e *endedMembers) forget(key unitKey) {
	e.mu.Lock()
	defer e.mu.Unlock()
	g, ok := e.gangOf[key]
	if !ok {
		return
	}
	delete(e.gangOf, key)
	if delete(e.byGang[g], key); len(e.byGang[g]) == 0 {
		delete(e.byGang, g)
	}
}

// count returns how many members of a gang have succeeded, of one controller and of all others, and whether any member of that controller has ended.
func (e *endedMembers) count(g gang, owner types.UID) (own, others int, ran bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, m := range e.byGang[g] {
		ran = ran || m.owner == owner
		switch {
		case !m.succeeded:
		case m.owner == owner:
			own++
		default:
			others++
		}
	}
	return own, others, ran
}

// noteEnded records whether a unit is a finished member of a gang, and if so requeues the waiting members.
func (s *Scheduler) noteEnded(u *Unit) {
	s.ended.forget(u.key)
	if u.gang != (gang{}) && u.finished() {
		s.ended.add(u)
		s.queue.rouseMembers(func(other *Unit) bool { return other.gang == u.gang })
	}
}

// done returns how many members of u's gang have finished their work. A gang can span several controllers, and a later controller can reuse it, so
// the members of other controllers count only if u's controller has run before.
func (s *Scheduler) done(u *Unit) int {
	own, others, ran := s.ended.count(u.gang, u.owner())
	if ref := controller.OwnerOf(u.Object); ref != nil && s.jobs != nil {
		if j, ok := s.jobs.Get(u.key.Namespace, ref.Name); ok && j.UID == ref.UID { // it also counts pods that were deleted
			own, ran = max(own, settled(j)), ran || j.Status.Failed > 0
		}
	}
	if own == 0 && !ran {
		return 0
	}
	return own + others
}

// jobChanged requeues the waiting gang members of a Job when the Job has made progress.
func (s *Scheduler) jobChanged(old, now *batchv1.Job) {
	if old == nil {
		old = &batchv1.Job{}
	}
	if now != nil && (settled(now) != settled(old) || now.Status.Failed != old.Status.Failed) {
		s.queue.rouseMembers(func(u *Unit) bool { return u.owner() == now.UID })
	}
}

// settled returns how many of a Job's completions need no further pod: those that succeeded, and the indexes that failed permanently.
func settled(j *batchv1.Job) int {
	n := int(j.Status.Succeeded)
	if j.Status.FailedIndexes == nil {
		return n
	}
	for part := range strings.SplitSeq(*j.Status.FailedIndexes, ",") { // such as "1,3-5"
		first, last, _ := strings.Cut(part, "-")
		from, errFrom := strconv.Atoi(first)
		to, errTo := strconv.Atoi(cmp.Or(last, first))
		if errFrom == nil && errTo == nil && from <= to {
			n += to - from + 1
		}
	}
	return n
}

// rouseMembers retries the waiting gang members that match. match runs with the queue locked.
func (q *queue) rouseMembers(match func(*Unit) bool) {
	var keys []unitKey
	q.mu.Lock()
	for _, members := range q.gangs {
		for e := range members {
			if match(e.unit) {
				keys = append(keys, e.unit.key)
			}
		}
	}
	q.mu.Unlock()
	for _, key := range keys {
		q.rouse(key)
	}
}
