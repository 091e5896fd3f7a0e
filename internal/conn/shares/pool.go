package shares

import (
	"container/heap"
	"container/list"
)

// pool is an amount of a resource, and the usage of each account. Its owner's mutex guards it.
//
// used is the sum of the accounts, and an account's used is the sum of its charges. An account exists only while it has a charge.
type pool struct {
	name  string // in logs and metrics
	limit int64
	share int64 // the limit of one account

	used     int64
	accounts map[string]*account
	largest  accounts
}

type account struct {
	name    string
	used    int64
	charges list.List // of *charge, oldest first
	index   int       // in pool.largest
}

// charge is the part of a pool that one request or connection holds. Its zero value holds nothing.
type charge struct {
	holder holder // nil if it is never evicted

	pool    *pool
	account *account
	amount  int64
	at      *list.Element
}

// holder is a request or a connection, which can be ended to make way for another.
type holder interface{ evict() }

// eviction is a holder that has lost its charge and has yet to be ended.
type eviction struct {
	holder        holder
	pool, account string
}

func newPool(name string, limit int64) *pool {
	return &pool{name: name, limit: limit, share: limit - limit/4, accounts: map[string]*account{}}
}

// usedBy returns an account's usage.
func (p *pool) usedBy(name string) int64 {
	if a := p.accounts[name]; a != nil {
		return a.used
	}
	return 0
}

// take charges an account if it then has at most share and the pool has the capacity, for which it may append to evicted. An
// administrator displaces any other account.
func (p *pool) take(c *charge, a Account, amount, share int64, evicted *[]eviction) bool {
	wanted := p.usedBy(a.Name) + amount
	if wanted > share {
		return false
	}
	if a.Class == Administrator {
		wanted = 0
	}
	for p.used+amount > p.limit {
		victim := p.victim(wanted)
		if victim == nil {
			return false
		}
		*evicted = append(*evicted, eviction{victim.holder, p.name, victim.account.name})
		victim.release()
	}
	p.add(c, a.Name, amount)
	return true
}

// add charges an account, regardless of the limits.
func (p *pool) add(c *charge, name string, amount int64) {
	a := p.accounts[name]
	if a == nil {
		a = &account{name: name}
		p.accounts[name] = a
		heap.Push(&p.largest, a)
	}
	c.pool, c.account, c.at = p, a, a.charges.PushBack(c)
	c.resize(amount)
}

// victim returns the charge to evict for an account that wants the given total, or nil.
func (p *pool) victim(wanted int64) *charge {
	// An account that is never evicted may be the largest. The next largest is then one of its two children in the heap.
	var found *charge
	for _, a := range p.largest[:min(3, len(p.largest))] {
		newest := a.charges.Back().Value.(*charge)
		evictable := newest.holder != nil && a.used > 2*wanted
		if evictable && (found == nil || a.used > found.account.used) {
			found = newest
		}
	}
	return found
}

// oldest returns the oldest charge of the largest account. The pool must have a charge.
func (p *pool) oldest() *charge { return p.largest[0].oldest() }

func (a *account) oldest() *charge { return a.charges.Front().Value.(*charge) }

func (c *charge) resize(amount int64) {
	c.pool.used += amount - c.amount
	c.account.used += amount - c.amount
	c.amount = amount
	heap.Fix(&c.pool.largest, c.account.index)
}

// release returns the charge to its pool, if it has one.
func (c *charge) release() {
	if c.pool == nil {
		return
	}
	c.resize(0)
	if c.account.charges.Remove(c.at); c.account.charges.Len() == 0 {
		heap.Remove(&c.pool.largest, c.account.index)
		delete(c.pool.accounts, c.account.name)
	}
	c.pool, c.account, c.at = nil, nil, nil
}

// accounts is a heap with the largest account first.
type accounts []*account

func (h accounts) Len() int           { return len(h) }
func (h accounts) Less(i, j int) bool { return h[i].used > h[j].used }

func (h accounts) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *accounts) Push(x any) {
	a := x.(*account)
	a.index = len(*h)
	*h = append(*h, a)
}

func (h *accounts) Pop() any {
	last := len(*h) - 1
	a := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return a
}
