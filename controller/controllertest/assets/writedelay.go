package main

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// writeDelayVariable is the environment variable that overrides defaultWriteDelay.
	writeDelayVariable = "KEELSON_WRITE_DELAY"

	// defaultWriteDelay gives the watch event of one write time to reach a cache before the next write is handled.
	defaultWriteDelay = 3 * time.Millisecond

	// listDelays is how many write delays must have passed since the last write for a consistent list to be served. After a write,
	// kube-apiserver holds such a list for up to 100 ms, until etcd confirms that the watch cache is current. Suites count on their
	// controller to make a few writes in that time.
	listDelays = 10
)

// parseWriteDelay parses a value of writeDelayVariable.
func parseWriteDelay(value string) (time.Duration, error) {
	if value == "" {
		return defaultWriteDelay, nil
	}
	delay, err := time.ParseDuration(value)
	if err != nil || delay < 0 {
		return 0, fmt.Errorf("%s is %q: want a duration such as 10ms, or 0 for no delay", writeDelayVariable, value)
	}
	return delay, nil
}

// delayWrites makes each write, and a list that follows one closely, wait before next handles it.
//
// Suites create an object and then one that refers to it, and count on the cache of their webhook or controller to have the first by the
// time the second arrives. It does because kube-apiserver is slow. The delay comes before the write, not after it: that way a controller
// gets no head start on the test's next write, which would cause conflicts.
func delayWrites(next http.Handler, delay time.Duration) http.Handler {
	if delay == 0 {
		return next
	}
	var lastWrite atomic.Pointer[time.Time]
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.Method {
		case http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete:
			time.Sleep(delay)
			lastWrite.Store(new(time.Now()))
		case http.MethodGet:
			if last := lastWrite.Load(); last != nil && consistentList(r.URL) {
				time.Sleep(time.Until(last.Add(listDelays * delay)))
			}
		}
		next.ServeHTTP(w, r)
	})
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
