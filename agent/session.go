package agent

import (
	"context"
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// session is the control plane's promise not to give this agent's Exclusive units to another. It is immutable, and each acknowledged
// heartbeat replaces it.
type session struct {
	id        string
	timeout   time.Duration
	sent      time.Time     // of the heartbeat
	suspended time.Duration // the result of suspended at that time
}

// remaining returns how long units that were started under the session id may keep running. s may be nil. A tenth of the timeout is
// reserved for clock drift and for late stops.
func (s *session) remaining(id string) time.Duration {
	if s == nil || s.id != id {
		return 0
	}
	return s.timeout*9/10 - time.Since(s.sent) - max(0, suspended(s.sent)-s.suspended)
}

// sessionGuard is the watcher that stops an Exclusive unit when it may no longer run under its session.
type sessionGuard struct{ *binding }

func (g sessionGuard) watch(a *attempt) {
	g.link.exclusive.Add(1)
	defer g.link.exclusive.Add(-1)
	id := g.status(a.unit).Session
	if a.adopted {
		id = g.adoptSession(a)
	}
	for {
		agentapi.WaitWhileFrozen(a.ctx)
		left := g.link.session.Load().remaining(id)
		if left <= 0 || !rungroup.Sleep(a.ctx, min(left, time.Second)) { // no timer notices a suspend
			break
		}
	}
	a.cancel(errSessionExpired)
}

// adoptSession moves an adopted Exclusive unit to this process's session, and returns the session. It returns "" if the earlier session
// must have expired. Such a unit has only one start, so nothing depends on stopping it in time.
func (g sessionGuard) adoptSession(a *attempt) (id string) {
	ctx, cancel := context.WithTimeout(a.ctx, a.record.Load().SessionTimeout)
	defer cancel()
	for g.link.session.Load() == nil {
		if !rungroup.Sleep(ctx, 100*time.Millisecond) {
			return ""
		}
	}
	id = g.link.session.Load().id
	g.sessions.Store(id, true)
	a.updateRecord(func(r *runRecord) { r.Sessions = g.ownSessions() })
	_, err := g.write(ctx, always, func(unit kind.Instance, s *UnitStatus) error {
		s.Session = id
		return stopRequest(unit, s)
	})
	if err != nil {
		return ""
	}
	return id
}
