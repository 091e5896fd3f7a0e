package managertest

import (
	"net/http"
	"sync"
	"time"
)

// A request that is repeated freePolls times, with no write in between and no time passing, takes pollTime from then on.
const (
	freePolls = 200
	pollTime  = 10 * time.Millisecond
)

// polls lets virtual time pass for a loop that polls without sleeping. Such a loop never blocks, so it would keep the clock from reaching
// both its own deadline and the work that it waits for. Other requests still take no time, which matters to callers that hold a mutex.
type polls struct {
	revision func() int64 // of the store
	sleep    func(time.Duration)

	mu      sync.Mutex
	since   int64             // the revision of streaks
	streaks map[string]streak // by method and URL
}

type streak struct {
	length int
	at     time.Time // of its latest request
}

// wrap implements transport.WrapperFunc.
func (p *polls) wrap(next http.RoundTripper) http.RoundTripper {
	return delayed{next: next, wait: p.wait}
}

func (p *polls) wait(r *http.Request) {
	if p.isPolling(r.Method + " " + r.URL.RequestURI()) {
		p.sleep(pollTime)
	}
}

func (p *polls) isPolling(request string) bool {
	revision, now := p.revision(), time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if revision != p.since {
		p.since, p.streaks = revision, map[string]streak{}
	}

	s := p.streaks[request]
	var ownDelay time.Duration
	if s.length > freePolls {
		ownDelay = pollTime
	}
	if now.Sub(s.at) > ownDelay {
		s.length = 0
	}
	p.streaks[request] = streak{length: s.length + 1, at: now}
	return s.length >= freePolls
}

// delayed calls wait before each request.
type delayed struct {
	next http.RoundTripper
	wait func(*http.Request)
}

func (d delayed) RoundTrip(r *http.Request) (*http.Response, error) {
	d.wait(r)
	return d.next.RoundTrip(r)
}
