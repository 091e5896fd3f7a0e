package scheduler

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controller"
)

const (
	// gangBindTimeout is the least time that the bound members of a gang wait for one whose binding has failed.
	gangBindTimeout = 30 * time.Second
	// gangProbeInterval is how often the API server is checked meanwhile.
	gangProbeInterval = 5 * time.Second
)

// gangBinding is one attempt to bind the members of a gang. The bindings are separate writes, so some can fail.
type gangBinding struct {
	members  []*gangUnit // that were assumed
	prepared *quorum     // of those that have been through PreBind
	retried  *quorum     // of those that are left once the members that failed before have been written
	watch    sync.Once
}

func newGangBinding(members []*gangUnit, need int) *gangBinding {
	g := members[0].u.gang
	members = slices.DeleteFunc(slices.Clone(members), func(m *gangUnit) bool { return m.d.Target == nil })
	return &gangBinding{members: members, prepared: newQuorum(g, need, len(members)), retried: newQuorum(g, need, len(members))}
}

// withdraw tells the others that a member will not be bound. It does nothing for a unit without a gang.
func (b *gangBinding) withdraw() {
	if b != nil {
		b.prepared.say(false)
		b.retried.say(false)
	}
}

// writeMember binds a member that has been through PreBind, if enough others have. A member whose last write failed goes first, so
// that a gang that was released is not bound in part again while the fault lasts.
func (s *Scheduler) writeMember(ctx context.Context, e *entry, c *Cycle, t *Target) *Verdict {
	b, first := c.gang, e.writeFailed
	b.prepared.say(true)
	v := b.prepared.meet(ctx)
	if v == nil && first {
		v = s.write(ctx, c, t)
		e.writeFailed = v != nil
	}
	b.retried.say(v == nil)
	if v == nil && !first {
		if v = b.retried.meet(ctx); v != nil {
			return v
		}
		v = s.write(ctx, c, t)
		if e.writeFailed = v != nil; e.writeFailed && b.prepared.need > 1 {
			s.claimWhileQueued(e, c.Unit, t.Name) // the others are being bound, and need it
		}
	}
	if v != nil && e.writeFailed {
		b.watch.Do(func() { s.binding.Go(func() { s.releaseIfIncomplete(ctx, b) }) })
	}
	return v
}

// claimWhileQueued is claim for a goroutine other than the informer's, which removes the claim of a unit that leaves the queue.
func (s *Scheduler) claimWhileQueued(e *entry, u *Unit, target string) {
	s.changes.Lock()
	defer s.changes.Unlock()
	if s.queue.holds(e) {
		s.claim(u, target)
	}
}

// releaseIfIncomplete evicts the members that an attempt has bound, unless the gang has its minimum after awaitRetries. Members
// that were bound earlier stay: a running gang is not stopped because a replacement cannot be bound.
func (s *Scheduler) releaseIfIncomplete(ctx context.Context, b *gangBinding) {
	for s.awaitRetries(ctx, b) {
		for _, m := range b.members {
			if s.cache.claimOf(m.u.key) == m.d.Target.Name {
				s.claimWhileQueued(m.e, m.u, "")
			}
		}
		stranded := s.stranded(b)
		if len(stranded) == 0 {
			return
		}
		why := fmt.Sprintf("Gang %s is incomplete, because a member could not be bound", b.prepared.gang.name)
		err := controller.SideBySide(len(stranded), func(i int) error {
			if u := stranded[i]; !u.hasEvict() {
				s.recorder.Event(u.Object, corev1.EventTypeWarning, "GangIncomplete", "%s; set Workload.Evict to release the others", why)
				return nil
			}
			if err := s.callEvict(ctx, stranded[i], why); err != nil {
				return err
			}
			s.recorder.Event(stranded[i].Object, corev1.EventTypeWarning, "GangReleased", "%s", why)
			return nil
		})
		if err == nil || ctx.Err() != nil {
			return
		}
		s.log.Warn("releasing a gang failed", zap.String("gang", b.prepared.gang.name), zap.Error(err))
	}
}

// awaitRetries waits until the failed members have had several attempts while the API server was available, so that an outage stops
// no running unit. It returns false if ctx ends, or no member waits any more.
func (s *Scheduler) awaitRetries(ctx context.Context, b *gangBinding) bool {
	for since := time.Now(); time.Since(since) < max(gangBindTimeout, 3*s.cfg.MaxBackoff); {
		if await(ctx, nil, time.Now().Add(gangProbeInterval)) != nil || !s.hasWaitingMember(b) {
			return false
		}
		if !s.serverAvailable(ctx, b.members[0].u) {
			since = time.Now()
		}
	}
	return true
}

func (s *Scheduler) serverAvailable(ctx context.Context, u *Unit) bool {
	ctx, cancel := context.WithTimeout(ctx, gangProbeInterval)
	defer cancel()
	probe := &client.Request{Verb: client.List, Kind: u.Kind(), Namespace: u.key.Namespace, List: metav1.ListOptions{Limit: 1}}
	_, err := s.client.Do(ctx, probe)
	return err == nil
}

func (s *Scheduler) hasWaitingMember(b *gangBinding) bool {
	return slices.ContainsFunc(b.members, func(m *gangUnit) bool { return s.queue.holds(m.e) })
}

// stranded returns the members of an attempt that are bound, if one of the others still waits and the gang lacks its minimum.
func (s *Scheduler) stranded(b *gangBinding) []*Unit {
	if !s.hasWaitingMember(b) {
		return nil
	}
	member := b.members[0].u
	bound := s.cache.boundOf(member.gang)
	if rules, v := s.rules(member); v != nil || len(bound)+s.done(member) >= rules.Min {
		return nil
	}
	return slices.DeleteFunc(bound, func(u *Unit) bool {
		inAttempt := slices.ContainsFunc(b.members, func(m *gangUnit) bool { return sameUID(m.u.Object, u.Object) })
		return !inAttempt || u.stopping()
	})
}
