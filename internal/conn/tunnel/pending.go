package tunnel

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// pending has the streams of one dial that await a response. Further streams on the same paths would add to the load that delays them.
type pending struct {
	own atomic.Pointer[tunnel]

	mu      sync.Mutex
	relayed map[string]relayedStreams // by member
}

type relayedStreams struct {
	count int
	next  time.Time
}

// alive reports whether the dial waits in a tunnel of this member in which data still arrives, so that one of its ends is merely busy.
func (p *pending) alive() bool {
	t := p.own.Load()
	if t == nil || t.offer.sole() { // which is never late
		return false
	}
	t.await() // what has arrived was for other streams
	return !t.late()
}

// awaitSilence returns once alive is false, or ctx is canceled.
func (p *pending) awaitSilence(ctx context.Context) {
	for ctx.Err() == nil && p.alive() {
		rungroup.Sleep(ctx, lateAfter/4)
	}
}

// beginRelay reports whether to ask a member, in which case the caller must call endRelay. An earlier stream may be stuck in a tunnel that
// the member has replaced since, so it only causes a pause.
func (p *pending) beginRelay(member string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.relayed[member]
	if r.count > 0 && time.Now().Before(r.next) {
		return false
	}
	if p.relayed == nil {
		p.relayed = map[string]relayedStreams{}
	}
	p.relayed[member] = relayedStreams{count: r.count + 1, next: time.Now().Add(lateAfter << r.count)}
	return true
}

func (p *pending) endRelay(member string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.relayed[member]
	r.count--
	p.relayed[member] = r
}
