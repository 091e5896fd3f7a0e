package shares

import (
	"container/list"
	"context"
	"time"
)

const (
	// checkInterval is how often a response that is behind is checked.
	checkInterval = 500 * time.Millisecond

	// slowAfter is how long a response may have waited for its client, in total, when memory is short.
	slowAfter = 2 * time.Second

	// stalledAfter is how long one write may take while other responses of its account wait.
	stalledAfter = 10 * time.Second
)

// response is the state of a Claim's response. It is behind from Reserve until a Release that has caught up: for that long it may refer to
// objects that nothing else needs any more.
type response struct {
	buffer charge
	turn   chan struct{} // closed when buffer is charged; nil unless it waits for that

	behind   bool
	writing  bool
	since    time.Time     // when the current wait or write began; zero without one
	blocked  time.Duration // the earlier ones, since it fell behind
	timer    *time.Timer   // calls check
	checking bool          // timer is set
	ended    bool          // by check
}

// Reserve waits until the account may encode more. Its first response never waits. It fails only with ctx's error.
func (c *Claim) Reserve(ctx context.Context) error {
	if c == nil || !c.admitted || c.exempt {
		return nil
	}
	b, name := c.budget, c.account.Name
	b.mu.Lock()
	c.fallBehind()
	if c.buffer.pool == nil && b.waiting[name] == nil && b.mayRespond(name) {
		b.responses.add(&c.buffer, name, responseCost)
	}
	if c.buffer.pool != nil {
		b.mu.Unlock()
		return nil
	}
	if b.waiting[name] == nil {
		b.waiting[name] = list.New()
	}
	turn, at := make(chan struct{}), b.waiting[name].PushBack(c)
	c.turn, c.since = turn, time.Now()
	b.mu.Unlock()

	select {
	case <-turn:
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	c.unblock()
	if c.turn != nil {
		b.dequeue(name, at)
	}
	return ctx.Err()
}

// Writing reports that the response holds the given number of bytes and waits for its client, until Written.
func (c *Claim) Writing(bytes int) {
	if c == nil || !c.admitted || c.exempt {
		return
	}
	b := c.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	c.fallBehind()
	c.writing, c.since = true, time.Now()
	if c.buffer.pool == nil {
		b.responses.add(&c.buffer, c.account.Name, 0)
	}
	c.buffer.resize(int64(bytes))
	b.wake(c.account.Name)
}

// Written ends the wait that Writing began. The bytes remain charged.
func (c *Claim) Written() {
	if c == nil || !c.admitted || c.exempt {
		return
	}
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	c.unblock()
}

// Release frees the memory that Reserve and Writing have charged. caughtUp means that there is nothing more to send for now.
func (c *Claim) Release(caughtUp bool) {
	if c == nil || !c.admitted || c.exempt {
		return
	}
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	c.releaseResponse(caughtUp)
}

// check ends a response whose client is too slow for the memory that the server can spare.
func (c *Claim) check() {
	b := c.budget
	b.mu.Lock()
	if c.checking = c.behind; !c.behind {
		b.mu.Unlock()
		return
	}
	c.timer.Reset(checkInterval)
	var current time.Duration
	if !c.since.IsZero() {
		current = time.Since(c.since)
	}
	stalled := c.writing && current >= stalledAfter && b.waiting[c.account.Name] != nil
	slow := c.blocked+current >= slowAfter
	ended, writing := c.ended, c.writing
	b.mu.Unlock()

	mustEvict := !ended && (stalled || (slow && b.memoryIsShort()))
	switch {
	case ended && writing && c.conn != nil: // an HTTP/2 stream cannot be reset while its connection is not read
		_ = c.conn.Close()
	case mustEvict:
		b.mu.Lock()
		c.ended = true
		b.mu.Unlock()
		b.report(b.responses.name, c.account.Name)
		c.evict()
	}
}

// The callers of the functions below hold mu.

func (c *Claim) fallBehind() {
	c.behind = true
	switch {
	case c.timer == nil:
		c.timer = time.AfterFunc(checkInterval, c.check)
	case !c.checking:
		c.timer.Reset(checkInterval)
	}
	c.checking = true
}

func (c *Claim) unblock() {
	c.blocked += time.Since(c.since)
	c.writing, c.since = false, time.Time{}
}

func (c *Claim) releaseResponse(caughtUp bool) {
	if caughtUp {
		c.behind, c.blocked = false, 0
	}
	if c.buffer.pool != nil {
		c.buffer.release()
		c.budget.wake(c.account.Name)
	}
}

// mayRespond is true for an account without a response, so a waiting account is always woken by one of its own releases.
func (b *Budget) mayRespond(name string) bool {
	p := b.responses
	used := p.usedBy(name)
	return used == 0 || (used+responseCost <= p.share && p.used+responseCost <= p.limit)
}

func (b *Budget) wake(name string) {
	for b.waiting[name] != nil && b.mayRespond(name) {
		at := b.waiting[name].Front()
		c := at.Value.(*Claim)
		b.responses.add(&c.buffer, name, responseCost)
		close(c.turn)
		b.dequeue(name, at)
	}
}

func (b *Budget) dequeue(name string, at *list.Element) {
	queue := b.waiting[name]
	queue.Remove(at).(*Claim).turn = nil
	if queue.Len() == 0 {
		delete(b.waiting, name)
	}
}
