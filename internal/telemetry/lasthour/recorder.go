package lasthour

import (
	"sync"
	"time"
)

const (
	// Step is the time that one value covers, and Steps the length of a series.
	Step  = time.Minute
	Steps = 60

	// maxChanges bounds the history to about 10 MB. A series counts once for each step in which it changes.
	maxChanges = 100_000
)

// Key identifies a series. Callers authorize by its resource and namespace.
type Key struct {
	Resource  string
	Namespace string // empty for the sum of all
	Name      string
}

// Recorder keeps series. The zero value follows gauges, but has no history until Start. It is safe for concurrent use.
type Recorder struct {
	mu      sync.Mutex
	gauges  map[Key]int // the current values, without zeros
	since   time.Time   // from which steps has every change; zero before Start
	steps   []step      // those with changes, the oldest first
	changes int         // in all steps
}

type step struct {
	start   time.Time
	changes map[Key]int
}

// Start begins the history.
func (r *Recorder) Start(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.since = now
}

// Add changes a gauge, and the sum of all namespaces.
func (r *Recorder) Add(key Key, delta int, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.gauges == nil {
		r.gauges = map[Key]int{}
	}
	for _, key := range key.withSum() {
		add(r.gauges, key, delta)
		r.record(key, delta, now)
	}
}

// Count adds events to a counter, and to the sum of all namespaces.
func (r *Recorder) Count(key Key, n int, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, key := range key.withSum() {
		r.record(key, n, now)
	}
}

// Since returns the time from which the series are complete. It is zero before Start.
func (r *Recorder) Since() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.since
}

// Gauge returns a gauge's value at the end of each step. The last step is the one that includes now.
func (r *Recorder) Gauge(key Key, now time.Time) (values [Steps]int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	value, changes := r.gauges[key], r.changesOf(key, now)
	for i := Steps - 1; i >= 0; i-- {
		values[i] = value
		value -= changes[i]
	}
	return values
}

// Counter returns the number of events in each step. The last step is the one that includes now.
func (r *Recorder) Counter(key Key, now time.Time) [Steps]int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changesOf(key, now)
}

func (r *Recorder) changesOf(key Key, now time.Time) (changes [Steps]int) {
	for _, s := range r.steps {
		if age := max(0, int(now.Truncate(Step).Sub(s.start)/Step)); age < Steps {
			changes[Steps-1-age] += s.changes[key]
		}
	}
	return changes
}

func (r *Recorder) record(key Key, delta int, now time.Time) {
	if r.since.IsZero() {
		return
	}
	start := now.Truncate(Step)
	if len(r.steps) == 0 || start.After(r.steps[len(r.steps)-1].start) { // a clock that is set back stays in the last step
		r.steps = append(r.steps, step{start: start, changes: map[Key]int{}})
	}
	last := r.steps[len(r.steps)-1].changes
	r.changes -= len(last)
	add(last, key, delta)
	r.changes += len(last)
	for len(r.steps) > 0 && (r.changes > maxChanges || start.Sub(r.steps[0].start) >= Steps*Step) {
		r.since = r.steps[0].start.Add(Step)
		r.changes -= len(r.steps[0].changes)
		r.steps[0] = step{}
		r.steps = r.steps[1:]
	}
}

func (k Key) withSum() []Key {
	if k.Namespace == "" {
		return []Key{k}
	}
	return []Key{k, {Resource: k.Resource, Name: k.Name}}
}

func add(values map[Key]int, key Key, delta int) {
	values[key] += delta
	if values[key] == 0 {
		delete(values, key)
	}
}
