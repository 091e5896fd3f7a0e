package scheduler

import (
	"context"
	"sync"
)

// quorum lets the members of a gang be bound once enough of them can be: what comes before, such as a volume that is made, may fail for
// some.
type quorum struct {
	gang gang
	need int
	all  chan struct{} // closed when everybody has said whether they can be bound

	mu              sync.Mutex
	expected, ready int
}

func newQuorum(g gang, need, expected int) *quorum {
	return &quorum{gang: g, need: need, expected: expected, all: make(chan struct{})}
}

// say notes whether a member can be bound.
func (q *quorum) say(ready bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if ready {
		q.ready++
	}
	if q.expected--; q.expected == 0 {
		close(q.all)
	}
}

// meet waits for the others. It is for members that can be bound, and says what keeps them from it.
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
