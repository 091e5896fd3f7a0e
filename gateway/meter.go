package gateway

import (
	"slices"
	"time"
)

// meter counts one request, in its handler's goroutine. It allocates nothing, and the zero value counts nothing.
type meter struct {
	all     *metrics
	account *account // counts the request as in flight
	began   time.Time
	exists  bool // the request's target exists
	timed   bool
}

// newMeter counts a request as in flight until end is called. all may be nil.
func newMeter(all *metrics) meter {
	if all == nil {
		return meter{}
	}
	m := meter{all: all, account: all.other, began: time.Now()}
	all.mu.Lock()
	defer all.mu.Unlock()
	m.account.inFlight++
	return m
}

// assign moves the request to the account of its target.
func (m *meter) assign(t *Target, exists bool) {
	if m.all == nil || m.exists {
		return
	}
	key := accountKeyOf(t)
	m.all.mu.Lock()
	defer m.all.mu.Unlock()
	m.account.inFlight--
	m.account, m.exists = m.all.accountLocked(key, exists, m.began), exists
	m.account.inFlight++
}

// respond records the time until the start of the response. Only the first call counts.
func (m *meter) respond() {
	if m.all == nil || m.timed {
		return
	}
	m.timed = true
	seconds := time.Since(m.began).Seconds()
	bucket, _ := slices.BinarySearch(durationBounds[:], seconds)
	m.all.mu.Lock()
	defer m.all.mu.Unlock()
	m.account.buckets[bucket]++
	m.account.seconds += seconds
}

func (m *meter) end(o outcome) {
	if m.all == nil {
		return
	}
	now, at := time.Now(), classIndex(o)
	m.all.mu.Lock()
	defer m.all.mu.Unlock()
	m.account.inFlight--
	if o.source != "" { // a response of Target.Starting has no outcome
		m.account.requests[at]++
	}
	if o.broken {
		m.account.broken++
	}
	if m.exists {
		m.account.seenAt = now
	}
}
