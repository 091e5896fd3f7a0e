package watch

import (
	"context"
	"runtime"
	"sync/atomic"
)

// Bounds on what one Next returns; the transaction that reaches them is still whole.
const (
	batchEvents       = 1024
	batchTransactions = 256
)

// Cursor is one reader's place in a Log. Close it when done.
type Cursor[E any] struct {
	log    *Log[E]
	topic  *topic[E]
	signal chan struct{} // Progress, Close and who wakes it send on it
	asked  atomic.Bool   // Progress or Close was called

	at atomic.Pointer[node[E]] // the newest node that was delivered or begins before next; nil means that it has to be looked up

	next int64 // the first revision not delivered yet; the reader's own
	fed  bool  // there was something for it since it waited; the waiter's own

	// guarded by log.mu
	progress bool
	closed   bool
	failed   error

	// guarded by topic.waiting.mu
	waits         bool
	seen          int64 // the newest revision that was posted before it began to wait, or an older one
	before, after *Cursor[E]
}

// Next waits until there are events for this cursor and returns them, oldest first, together with the revision up to
// which the cursor has now seen everything. After Progress it may return no events. It fails with ctx's error, and
// the cursor stays usable; with a *CompactedError when the cursor fell off the tail; with what the log was closed
// with; with ErrClosed after Close. All but the first are final.
func (c *Cursor[E]) Next(ctx context.Context) ([]Event[E], int64, error) {
	for {
		if err := c.Wait(ctx); err != nil {
			return nil, 0, err
		}
		if events, revision, some, err := c.step(); err != nil || some {
			return events, revision, err
		}
	}
}

// Wait waits until TryNext may have something to say, events or an error; sometimes it returns although there is nothing. It fails
// with ctx's error only. One goroutine may wait while others call TryNext, so that whoever needs to know first reads.
func (c *Cursor[E]) Wait(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	t := c.topic
	if at := c.at.Load(); c.fed && at != nil && t.waiting.crowd.Load() {
		t.waiting.enter(c, at.through)
		t.waiting.begin(&t.newest) // there may be more already, and nobody on its way
		if c.asked.Load() || c.log.over.Load() {
			c.fed = false
			t.waiting.leave(c, &t.newest)
			return nil
		}
	} else {
		seen := t.newest.Load()
		if c.fed = c.Pending(); c.fed {
			return nil
		}
		t.waiting.enter(c, seen)
		if c.fed = c.Pending(); c.fed {
			t.waiting.leave(c, &t.newest)
			return nil
		}
	}
	select {
	case <-c.signal:
		t.waiting.leave(c, &t.newest)
		c.fed = c.Pending()
		return nil
	case <-ctx.Done():
		t.waiting.leave(c, &t.newest)
		c.fed = false
		return ctx.Err()
	}
}

// TryNext is Next that does not wait: without events it returns none, and the revision up to which the cursor has
// seen everything.
func (c *Cursor[E]) TryNext() ([]Event[E], int64, error) {
	events, revision, some, err := c.step()
	if err == nil && !some {
		c.log.mu.Lock()
		if at := c.at.Load(); at != nil && at.next.Load() == nil { // nothing can be posted now
			c.next = max(c.next, c.log.revision+1)
		}
		revision = min(c.next-1, c.log.revision)
		c.log.mu.Unlock()
	}
	return events, revision, err
}

// Ready reports whether something has been posted that this cursor has not looked at yet, as far as it can tell at no cost: it may
// be false when there is something, and what there is may be nothing for this cursor. It is the reader's.
func (c *Cursor[E]) Ready() bool {
	at := c.at.Load()
	return at != nil && at.next.Load() != nil
}

// Pending reports whether TryNext may have something: false says for certain that nothing was published for this cursor before the
// call. It costs a few atomic reads, and anybody may call it.
func (c *Cursor[E]) Pending() bool {
	at := c.at.Load()
	return at == nil || at.next.Load() != nil || c.asked.Load() || c.log.over.Load()
}

// Progress makes the current Next, or else the coming one, return at once, if need be without events: its revision is
// then the log's, as it was when that call had delivered everything.
func (c *Cursor[E]) Progress() {
	c.log.mu.Lock()
	c.progress = true
	c.log.mu.Unlock()
	c.asked.Store(true)
	c.notify()
}

// Close ends the cursor; its reader gets ErrClosed.
func (c *Cursor[E]) Close() error {
	l, t := c.log, c.topic
	l.mu.Lock()
	if !c.closed {
		c.closed = true
		if t.refs--; t.refs == 0 {
			l.index.remove(t)
			t.postings = ring[*node[E]]{}
		}
	}
	l.mu.Unlock()
	c.asked.Store(true)
	t.waiting.leave(c, &t.newest)
	c.notify()
	return nil
}

func (c *Cursor[E]) notify() {
	select {
	case c.signal <- struct{}{}:
	default:
	}
}

// step delivers what there is, if there is some.
func (c *Cursor[E]) step() (events []Event[E], revision int64, some bool, err error) {
	for {
		if c.asked.Load() || c.log.over.Load() {
			events, revision, some, err = c.attend()
			if err != nil || some {
				return events, revision, true, err
			}
		}
		if at := c.at.Load(); at == nil {
			events, revision, err = c.lookUp()
		} else {
			n := at.next.Load()
			switch n {
			case nil:
				return nil, 0, false, nil
			case c.log.gone:
				c.at.Store(nil)
				continue
			}
			j := c.topic.take(n, c.log.gone)
			c.at.Store(j.last)
			events, revision = c.deliver(j)
		}
		if err != nil || len(events) > 0 {
			return events, revision, true, err
		}
	}
}

// deliver moves on behind some nodes and returns what they have for the cursor.
func (c *Cursor[E]) deliver(j *joined[E]) ([]Event[E], int64) {
	events := j.events
	for len(events) > 0 && events[0].Revision < c.next {
		events = events[1:]
	}
	c.next = max(c.next, j.last.through+1)
	return events, j.last.through
}

// attend looks at what Progress, Close and the log's end have left. What was published before comes before these, but
// before Close.
func (c *Cursor[E]) attend() (events []Event[E], revision int64, some bool, err error) {
	l := c.log
	l.mu.Lock()
	defer l.mu.Unlock()
	at := c.at.Load()
	switch {
	case c.closed:
		return nil, 0, true, ErrClosed
	case c.failed != nil:
		return nil, 0, true, c.failed
	case at == nil || at.next.Load() != nil:
		return nil, 0, false, nil
	}
	// There is nothing more, and nothing can be posted now.
	if c.asked.Store(false); c.progress {
		c.progress = false
		c.next = max(c.next, l.revision+1)
		return nil, min(c.next-1, l.revision), true, nil
	}
	if l.closed != nil {
		c.failed = l.closed
		return nil, 0, true, c.failed
	}
	return nil, 0, false, nil
}

// lookUp finds the cursor's place: its node, or, as long as it is further back, the history or what is kept elsewhere.
func (c *Cursor[E]) lookUp() (events []Event[E], revision int64, err error) {
	l, t := c.log, c.topic
	l.mu.Lock()
	if t.refs > 1 && !t.has(c.next) && t.early.find(c.next) == nil { // others may be on their way to the same place, and one reads for all
		l.mu.Unlock()
		runtime.Gosched()
		l.mu.Lock()
	}
	first, to, early := c.next, l.lost, t.early.find(c.next)
	switch {
	case c.closed:
		err = ErrClosed
	case c.failed != nil:
		err = c.failed
	case t.has(first):
		at := t.dropped
		if i := t.postings.search(first); i > 0 { // the last one that is before first
			at = t.postings.at(i - 1).value
		}
		c.at.Store(at)
		t.early = earlier[E]{}
	case first <= l.compacted:
		c.failed = &CompactedError{Requested: first, CompactRevision: l.compacted}
		err = c.failed
	case early != nil:
		l.mu.Unlock()
		c.next = early.through + 1
		return early.from(first), early.through, nil
	case first > to:
		raw := c.readHistory()
		l.mu.Unlock()
		return c.share(first, raw)
	default:
		l.mu.Unlock()
		raw, err := c.past(to)
		if err != nil {
			return nil, 0, err
		}
		return c.share(first, raw)
	}
	l.mu.Unlock()
	return nil, 0, err
}

// share delivers transactions that were not posted, from first up to where the cursor is now, and keeps them for others.
func (c *Cursor[E]) share(first int64, raw [][]Event[E]) ([]Event[E], int64, error) {
	e := &early[E]{first: first, through: c.next - 1, events: join(c.filter(raw))}
	c.log.mu.Lock()
	defer c.log.mu.Unlock()
	if c.topic.refs > 1 {
		c.topic.early.add(e)
	}
	return e.events, e.through, nil
}

// readHistory takes some transactions from the log itself. The caller holds the lock.
func (c *Cursor[E]) readHistory() (raw [][]Event[E]) {
	l := c.log
	var wanted []termSet
	for _, term := range c.topic.sel.Terms {
		wanted = append(wanted, newTermSet(l.seed, term))
	}
	events, i := 0, l.history.search(c.next)
	for end := min(i+batchTransactions, l.history.len()); i < end && events < batchEvents; i++ {
		s := l.history.at(i)
		if len(wanted) == 0 || s.value.terms.mayContainAny(wanted) {
			raw = append(raw, s.value.events)
		}
		events += len(s.value.events)
		c.next = s.revision + 1
	}
	if i == l.history.len() {
		c.next = max(c.next, l.revision+1)
	}
	return raw
}

// past reads what the log has dropped.
func (c *Cursor[E]) past(to int64) ([][]Event[E], error) {
	l := c.log
	transactions, through, ok := l.cfg.Past(c.next, to)
	if !ok {
		l.mu.Lock()
		defer l.mu.Unlock()
		if c.failed = l.closed; c.failed == nil {
			c.failed = &CompactedError{Requested: c.next, CompactRevision: l.compacted}
		}
		return nil, c.failed
	}
	c.next = through + 1
	raw := make([][]Event[E], len(transactions))
	for i, txn := range transactions {
		for j := range txn.Events {
			txn.Events[j].Revision = txn.Revision
		}
		raw[i] = txn.Events
	}
	return raw, nil
}

// filter keeps what the cursor selects of transactions read from history.
func (c *Cursor[E]) filter(raw [][]Event[E]) [][]Event[E] {
	sel, index := c.topic.sel, c.log.cfg.Index
	if sel.everything() {
		return raw
	}
	kept := raw[:0]
	for _, events := range raw {
		var selected []Event[E]
		for _, e := range events {
			if !sel.matchKey(e.Key) {
				continue
			}
			if len(sel.Terms) > 0 && (index == nil || !sel.matchTerms(index(e))) {
				continue
			}
			selected = append(selected, e)
		}
		if len(selected) > 0 {
			kept = append(kept, selected)
		}
	}
	return kept
}

func join[E any](raw [][]Event[E]) []Event[E] {
	switch len(raw) {
	case 0:
		return nil
	case 1:
		return raw[0]
	}
	n := 0
	for _, events := range raw {
		n += len(events)
	}
	events := make([]Event[E], 0, n)
	for _, e := range raw {
		events = append(events, e...)
	}
	return events
}
