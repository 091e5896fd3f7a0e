package latency

import (
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// Write gives the watch event of one write time to reach a cache before the next write is handled.
	Write = 3 * time.Millisecond

	// ListDelays is how many write delays must have passed since the last write for a consistent list to be served. After a write,
	// kube-apiserver holds such a list for up to 100 ms, until etcd confirms that the watch cache is current. Suites count on their
	// controller to make a few writes in that time.
	ListDelays = 10
)

// Pacer delays the requests to one server. It is safe for concurrent use.
type Pacer struct {
	Delay time.Duration       // of a write
	Sleep func(time.Duration) // called with positive durations only

	lastWrite atomic.Pointer[time.Time]
}

// Wait holds back a write, and a list that follows one closely.
//
// Suites create an object and then one that refers to it, and count on the cache of their webhook or controller to have the first by the
// time the second arrives. It does because kube-apiserver is slow. The delay comes before the write, not after it: that way a controller
// gets no head start on the test's next write, which would cause conflicts.
func (p *Pacer) Wait(r *http.Request) {
	switch r.Method {
	case http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete:
		p.Sleep(p.Delay)
		p.lastWrite.Store(new(time.Now()))
	case http.MethodGet:
		last := p.lastWrite.Load()
		if last == nil || !consistentList(r.URL) {
			return
		}
		if left := time.Until(last.Add(ListDelays * p.Delay)); left > 0 {
			p.Sleep(left)
		}
	}
}

// consistentList reports whether a GET asks for the current state of a collection.
func consistentList(u *url.URL) bool {
	path := strings.Split(strings.Trim(u.Path, "/"), "/")
	switch {
	case path[0] == "api" && len(path) > 2:
		path = path[2:]
	case path[0] == "apis" && len(path) > 3:
		path = path[3:]
	default:
		return false
	}
	q := u.Query()
	isCollection := len(path) == 1 || (len(path) == 3 && path[0] == "namespaces")
	return isCollection && !q.Has("watch") && q.Get("resourceVersion") == "" && q.Get("continue") == ""
}
