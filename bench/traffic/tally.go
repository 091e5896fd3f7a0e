package main

import (
	"fmt"
	"log"
	"slices"
	"sync"
	"time"
)

// maxShown limits the failed requests that the progress shows for one scenario.
const maxShown = 10

// tally collects a result. It is safe for concurrent use.
type tally struct {
	log    *log.Logger
	mu     sync.Mutex
	result result
}

// result is what users saw.
type result struct {
	requests, failed int
	delay            time.Duration // the longest
	cut              []string      // the unit's placement, for each stream
	endedWithUnit    int
}

func (t *tally) request(delay time.Duration, err error) {
	t.delay(delay)
	t.mu.Lock()
	t.result.requests++
	if err != nil {
		t.result.failed++
	}
	show := err != nil && t.result.failed <= maxShown
	t.mu.Unlock()
	if show {
		t.log.Printf("a request has failed: %v", err)
	}
}

func (t *tally) delay(d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.result.delay = max(t.result.delay, d)
}

func (t *tally) cut(gateway, unit string, err error) {
	t.log.Printf("a stream through %s to %s has ended: %v", gateway, unit, err)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.result.cut = append(t.result.cut, unit)
}

func (t *tally) snapshot() result {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.result
}

// excusing counts the streams to deliberately stopped units separately from the others.
func (r result) excusing(stopped []string) result {
	others := slices.DeleteFunc(slices.Clone(r.cut), func(unit string) bool { return slices.Contains(stopped, unit) })
	r.cut, r.endedWithUnit = others, len(r.cut)-len(others)
	return r
}

func (r result) String() string {
	return fmt.Sprintf("%d of %d requests failed, %d streams were cut, and the longest delay was %s",
		r.failed, r.requests, len(r.cut), r.delay.Round(time.Millisecond))
}
