package agent

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	// quorumPatience is how long the requests of a member without a quorum wait for a heartbeat. If the heartbeat is acknowledged later,
	// the member learns of it at agentapi.QuorumPath.
	quorumPatience = 2 * time.Second

	// quorumMemory is how long an acknowledgment counts, so that such requests cannot cause a flood of heartbeats.
	quorumMemory = time.Second
)

// quorumCheck tells members without a quorum whether the agent has one. It is safe for concurrent use.
type quorumCheck struct {
	sendHeartbeat func() // must not block

	mu           sync.Mutex
	acknowledged time.Time     // the last heartbeat
	asked        time.Time     // when a member first asked after that
	next         chan struct{} // closed by the next acknowledgment; nil until a member asks
}

func (q *quorumCheck) acknowledge() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.next != nil {
		close(q.next)
	}
	q.acknowledged, q.next = time.Now(), nil
}

// rejects reports whether a request is from a member without a quorum, and the agent has one.
func (q *quorumCheck) rejects(r *http.Request) bool {
	waits := r.URL.Path == agentapi.QuorumPath
	if !waits && r.Header.Get(agentapi.StaleHeader) == "" {
		return false
	}
	next, asked := q.ask()
	if next == nil {
		return true
	}
	ctx := r.Context()
	if !waits {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, asked.Add(quorumPatience))
		defer cancel()
	}
	return await(ctx, next)
}

// ask returns a nil channel if a heartbeat has just been acknowledged.
func (q *quorumCheck) ask() (next <-chan struct{}, asked time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.next == nil && time.Since(q.acknowledged) >= quorumMemory {
		q.next, q.asked = make(chan struct{}), time.Now()
		q.sendHeartbeat()
	}
	return q.next, q.asked
}
