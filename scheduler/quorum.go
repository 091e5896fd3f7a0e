package scheduler

import (
	"context"
	"sync"
)

// quorum delays binding the members of a gang until enough of them are ready: an earlier step, such as provisioning a volume, may fail for
// some.
type quorum struct {
	gang gang
	need int
	all  chan struct{} // closed when every member has reported whether it is ready

	failed chan struct{} // closed when too few members are left to become ready

	mu              sync.Mutex
	expected, ready int
}

func newQuorum(g gang, need, expected int) *quorum {
	return &quorum{gang: g, need: need, expected: expected, all: make(chan struct{}), failed: make(chan struct{})}
}

// say records whether a member is ready to be bound.
func (q *quorum) say(ready bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if ready {
		q.ready++
	}
	if q.expected--; q.expected == 0 {
		close(q.all)
	}
	if !ready && q.ready+q.expected == q.need-1 {
		close(q.failed)
	}
}

// meet is called by a ready member to wait for the others. It returns a verdict if the member must not be bound.
func (q *quorum) meet(ctx context.Context) *Verdict {
	select {
	case <-q.all:
	case <-ctx.Done():
		return Fail(ctx.Err())
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ready < q.need {
		return Reject("%s needs %d more at once, and %d could be bound", q.gang.name, q.need, q.ready).by(q.gang.plugin)
	}
	return nil
}
