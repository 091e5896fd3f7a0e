package agent

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// ErrAsleep is the cause with which the context of Runner.Run is canceled when the unit has been idle for Needs.SleepAfter. The next
// connection starts it again, in a new binding.
var ErrAsleep = errors.New("the unit has fallen asleep")

// Asleep reports whether the unit has stopped after Needs.SleepAfter, and waits for a connection.
func (s UnitStatus) Asleep() bool { return s.Keelson != nil && s.Keelson.Asleep }

// KeepAwake keeps the unit from falling asleep until release is called or the run is canceled or ends. Needs.SleepAfter counts from
// then. Each call has its own release, which may be called more than once. It delays no other stop.
//
// It has no effect on a unit that has begun to fall asleep, whose context is canceled with [ErrAsleep]. So call it before the request
// that starts the work has ended. For a container, call it in a function that wraps Runner.Run.
func (t *Task[U]) KeepAwake() (release func()) {
	idle := t.attempt.idle
	if t.attempt.ctx.Err() != nil || !idle.enter() {
		return func() {}
	}
	stop := context.AfterFunc(t.attempt.ctx, idle.leave)
	return func() {
		if stop() {
			idle.leave()
		}
	}
}

func sleepAfter(s *UnitStatus) time.Duration {
	if s.Keelson == nil || s.Keelson.SleepAfter == nil {
		return 0
	}
	return s.Keelson.SleepAfter.Duration
}

// idleGate counts the connections, commands and calls of Task.KeepAwake that keep a binding awake. It closes only while there is none, and
// then admits no more. So each connection either keeps the unit awake, or is rejected before it has reached the unit.
type idleGate struct {
	mu     sync.Mutex
	users  int
	since  time.Time // when the last user left, or the binding began
	closed bool
}

// enter adds a user, unless the gate is closed. The user then calls leave.
func (g *idleGate) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.users++
	}
	return !g.closed
}

func (g *idleGate) leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.users--
	g.since = time.Now()
}

func (g *idleGate) count() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.users
}

func (g *idleGate) idleFor() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.users > 0 {
		return 0
	}
	return time.Since(g.since)
}

func (g *idleGate) closeIfIdleFor(limit time.Duration) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = g.users == 0 && time.Since(g.since) >= limit
	return g.closed
}

// sleeper is the watcher for Needs.SleepAfter.
type sleeper struct {
	*binding
	idle idleGate
}

// watch stops the unit once it has been idle for ExtendedStatus.SleepAfter, which can change meanwhile. The time counts only
// while the status shows the unit as ready, since the connection that has woken it waits for that.
func (s *sleeper) watch(a *attempt) {
	var since time.Time
	for counting := false; a.ctx.Err() == nil; {
		unit, changed := s.watchUnit()
		status := s.status(unit)
		limit := sleepAfter(status)
		if !counting {
			since = time.Now()
		}
		var due <-chan time.Time
		if counting = limit > 0 && status.Available(); counting {
			due = time.After(limit - min(time.Since(since), s.idle.idleFor()))
		}
		select {
		case <-due:
			if s.idle.idleFor() < limit {
				continue
			}
			if counting = s.mayStop(a.ctx, limit, UnitStatus.Available); counting && s.idle.closeIfIdleFor(limit) {
				a.updateRecord(func(r *runRecord) { r.IdleFor = limit })
				s.fallAsleep(limit)
				return
			}
		case <-changed:
		case <-a.ctx.Done():
		}
	}
}

// afterBackOff stops a unit that was woken and keeps failing, once it is idle. A dial that still waits wakes it again, which resets its
// back-off, so this waits for at least the longest back-off. A unit that has never slept stays awake, since sleep would make it look
// healthy.
func (s *sleeper) afterBackOff() {
	status := s.status(s.unit())
	limit := sleepAfter(status)
	if limit == 0 || status.Keelson.Sleeps == 0 || s.idle.idleFor() < max(limit, maxRestartDelay) {
		return
	}
	restarting := func(now UnitStatus) bool { return now.is(unitstate.Bound) }
	if s.mayStop(s.wanted, limit, restarting) && s.idle.closeIfIdleFor(limit) {
		s.fallAsleep(limit)
	}
}

// mayStop reports whether a consistent read confirms the unit's state, which also shows that the control plane is available to wake it.
func (s *sleeper) mayStop(ctx context.Context, limit time.Duration, expected func(UnitStatus) bool) bool {
	agentapi.WaitWhileFrozen(ctx)
	ctx, cancel := context.WithTimeout(ctx, minPatience)
	defer cancel()
	unit, err := unitsOf(s.binding).Get(ctx, s.key.Namespace, s.key.Name)
	return err == nil && s.owns(unit) && expected(*s.status(unit)) && sleepAfter(s.status(unit)) == limit
}

func (s *sleeper) fallAsleep(idleFor time.Duration) {
	s.stop(classified{interrupt(unitstate.ReasonAsleep, fmt.Sprintf("the unit had no connection for %s", idleFor)), ErrAsleep})
}
