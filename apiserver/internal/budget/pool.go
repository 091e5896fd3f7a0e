package budget

import (
	"slices"
)

// maxWaiting bounds the large requests that one user has waiting, each of which keeps its seat in flow control.
const maxWaiting = 64

// pool is one half of a budget. Budget.mu guards it, its accounts, claims and waiters.
//
// used is the sum of what its claims hold, and never exceeds size. No waiter in the queue could be granted.
type pool struct {
	size, used int64
	small      int64
	lends      bool   // one claim may overdraw it
	borrower   *claim // that claim, whose further bytes are not counted
	accounts   map[User]*account
	queue      []*waiter // privileged users first, then by round, then by arrival
	round      int64     // the latest that was granted
}

// account exists while a user has an open claim that has asked for memory.
type account struct {
	claims  int
	held    int64
	waiting int
	round   int64 // of the user's latest waiter
}

// claim is the memory that one request holds in one pool.
type claim struct {
	pool    *pool
	user    User
	account *account // nil until the first request
	held    int64
	closed  bool
}

type waiter struct {
	claim   *claim
	bytes   int64
	round   int64
	granted bool
	done    chan struct{} // closed when it is granted or rejected
}

// request takes n bytes, or returns a waiter for them.
func (c *claim) request(n int64) *waiter {
	p := c.pool
	if c.closed {
		return nil
	}
	if c.account == nil {
		if p.accounts[c.user] == nil {
			p.accounts[c.user] = &account{}
		}
		c.account = p.accounts[c.user]
		c.account.claims++
	}
	skipsQueue := len(p.queue) == 0 || c.isSmall(n) || p.borrower == c
	if skipsQueue && c.take(n) {
		return nil
	}
	w := &waiter{claim: c, bytes: n, done: make(chan struct{})}
	if c.account.waiting >= maxWaiting && !c.isSmall(n) {
		close(w.done)
		return w
	}
	w.round = max(p.round, c.account.round+1)
	c.account.round = w.round
	c.account.waiting++
	at := slices.IndexFunc(p.queue, w.precedes)
	if at < 0 {
		at = len(p.queue)
	}
	p.queue = slices.Insert(p.queue, at, w)
	p.dispatch()
	return w
}

func (w *waiter) precedes(other *waiter) bool {
	if w.claim.user.Privileged != other.claim.user.Privileged {
		return w.claim.user.Privileged
	}
	return w.round < other.round
}

func (c *claim) isSmall(n int64) bool { return c.held+n <= c.pool.small }

// withinShare reports whether the user may have n more bytes. A user's small requests bypass that user's large ones.
func (c *claim) withinShare(n int64) bool {
	share := c.pool.size / 4
	if c.isSmall(n) {
		share += c.pool.size / 16
	}
	return c.account.held+n <= share
}

// fits reports whether the pool has n more bytes for the claim. The last sixteenth is for small requests of privileged users.
func (c *claim) fits(n int64) bool {
	sixteenths := int64(12)
	switch small := c.isSmall(n); {
	case small && c.user.Privileged:
		sixteenths = 16
	case small:
		sixteenths = 14
	case c.user.Privileged:
		sixteenths = 15
	}
	return c.pool.used+n <= c.pool.size/16*sixteenths
}

// take grants n bytes if it can.
func (c *claim) take(n int64) bool {
	p := c.pool
	switch {
	case c.closed, p.borrower == c:
	case c.withinShare(n) && c.fits(n):
		c.held += n
		c.account.held += n
		p.used += n
	case p.lends && p.borrower == nil:
		p.borrower = c
	default:
		return false
	}
	return true
}

func (c *claim) close() {
	p, wasOpen := c.pool, !c.closed
	c.closed = true
	if !wasOpen || c.account == nil {
		return
	}
	p.used -= c.held
	c.account.held -= c.held
	c.held = 0
	if c.account.claims--; c.account.claims == 0 {
		delete(p.accounts, c.user)
	}
	if p.borrower == c {
		p.borrower = nil
	}
	p.dispatch()
}

// dispatch grants what it can, in order. In a pool that does not lend, a waiter that lacks room keeps large ones from passing it, or it
// might never get its turn.
func (p *pool) dispatch() {
	blocked := false
	p.queue = slices.DeleteFunc(p.queue, func(w *waiter) bool {
		c := w.claim
		if blocked && !c.isSmall(w.bytes) {
			return false
		}
		if !c.take(w.bytes) {
			blocked = blocked || (!p.lends && c.withinShare(w.bytes))
			return false
		}
		p.round = max(p.round, w.round)
		c.account.waiting--
		w.granted = true
		close(w.done)
		return true
	})
}

// withdraw removes a waiter that has given up.
func (p *pool) withdraw(w *waiter) {
	if at := slices.Index(p.queue, w); at >= 0 {
		p.queue = slices.Delete(p.queue, at, at+1)
		w.claim.account.waiting--
		p.dispatch()
	}
}
