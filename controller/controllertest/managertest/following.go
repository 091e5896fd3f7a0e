package managertest

import (
	"net/http"
	"regexp"
	"sync/atomic"
)

// following counts the write requests that are in flight.
type following struct {
	next http.RoundTripper
	open *atomic.Int64
}

// notWork matches the writes that continue in an idle cluster.
var notWork = regexp.MustCompile(`/(leases|events)(/|$)`)

func (f *following) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method != http.MethodGet && !notWork.MatchString(r.URL.Path) {
		f.open.Add(1)
		defer f.open.Add(-1)
	}
	return f.next.RoundTrip(r)
}
