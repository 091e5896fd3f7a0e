package evidence

import (
	"fmt"
	"maps"
	"sync"
	"time"
)

const (
	// Beyond these, reports about further sets and from further gateways are dropped. A set that has a rollout is always kept.
	maxSets    = 20_000
	maxSources = 10_000

	// sourceLife is how long a report is recognized if it is sent again, and how long a silent gateway is taken to exist.
	sourceLife = 5 * time.Minute
)

// Key identifies a set.
type Key struct {
	Kind            string // as in Report
	Namespace, Name string
}

// Store has the evidence of the sets that have traffic, a rollout, or failures that no successes have followed.
// The zero value is empty, and a nil Store stays empty.
type Store struct {
	mu       sync.Mutex
	sets     map[Key]*record
	sources  map[source]received
	gateways map[string]window    // their own counts, by user
	handlers map[string]func(Key) // by kind
	prunedAt time.Time
}

type record struct {
	traffic     window
	requestedAt time.Time            // when the latest request that reached a unit was reported
	avoided     map[string]avoidance // by unit
	reportedAt  time.Time
	worseAt     time.Time // when the controller was last given that answer
	trial       *trial    // nil without a rollout
}

type source struct{ user, name string }

type received struct {
	sequence uint64
	at       time.Time
}

// OnChange sets the function that is called when a report changes more than the Text of a Verdict for a kind. It must not block.
// It also forgets the rollouts of that kind and releases its failures, which are those of an earlier term.
func (s *Store) OnChange(kind string, changed func(Key)) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.handlers == nil {
		s.handlers = map[string]func(Key){}
	}
	s.handlers[kind] = changed
	for key, r := range s.sets {
		if key.Kind == kind {
			r.trial = nil
			r.traffic.release()
		}
	}
}

// Judge returns the verdict on a rollout. Only requests that begin after the first call for it count, so call it as soon as the rollout
// begins, and Forget when it is over.
func (s *Store) Judge(key Key, rollout Rollout, now time.Time) Verdict {
	if s == nil {
		return Verdict{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.recordLocked(key)
	if r.trial == nil || r.trial.Rollout != rollout {
		r.trial = &trial{Rollout: rollout, began: now}
	}
	r.trial.verdict = r.trial.judge(r.requestedAt, now)
	if r.trial.verdict.Answer == Worse {
		r.worseAt = now
	}
	return r.trial.verdict
}

// Resume precedes Judge for a rollout whose stored verdict is NotYetKnown. If the verdict comes from another member or an earlier process,
// the requests behind it are lost, so the set is assumed to have just had one.
func (s *Store) Resume(key Key, now time.Time) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.recordLocked(key); r.trial == nil {
		r.requestedAt = now
	}
}

// Forget drops the evidence of a set's rollout, if it has any.
func (s *Store) Forget(key Key) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.sets[key]; r != nil {
		r.trial = nil
	}
}

// Describe returns a line about the recent requests for a set, and one about its rollout. It omits those without evidence.
func (s *Store) Describe(key Key, now time.Time) (lines []string) {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.sets[key]
	if r == nil {
		return nil
	}
	if recent := r.traffic.last(recentTime, now).survey(now); recent.Total() > 0 {
		lines = append(lines, recent.String())
	}
	if r.trial != nil {
		if v := r.trial.judge(r.requestedAt, now); v.Text != "" {
			lines = append(lines, fmt.Sprintf("the new template is %s: %s", v.Answer, v.Text))
		}
	}
	return lines
}

// Add adds a valid report, unless the store has received it or a later one. The caller has removed the sets on which the user may not
// report.
func (s *Store) Add(user string, report *Report, now time.Time) {
	if s == nil {
		return
	}
	changed, handler := s.add(source{user: user, name: report.Source}, report, now)
	for _, key := range changed {
		handler(key)
	}
}

func (s *Store) add(from source, report *Report, now time.Time) (changed []Key, handler func(Key)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pruneLocked(now)
	last, known := s.sources[from]
	if report.Sequence <= last.sequence || (!known && len(s.sources) >= maxSources) {
		return nil, nil
	}
	if s.sources == nil {
		s.sources, s.gateways = map[source]received{}, map[string]window{}
	}
	s.sources[from] = received{sequence: report.Sequence, at: now}
	own := s.gateways[from.user]
	own.add(report.Own, now)
	s.gateways[from.user] = own

	handler = s.handlers[report.Kind]
	for i := range report.Sets {
		set := &report.Sets[i]
		key := Key{Kind: report.Kind, Namespace: set.Namespace, Name: set.Name}
		if s.sets[key] == nil && len(s.sets) >= maxSets {
			continue
		}
		if s.recordLocked(key).add(set, now) && handler != nil {
			changed = append(changed, key)
		}
	}
	return changed, handler
}

func (s *Store) recordLocked(key Key) *record {
	if s.sets == nil {
		s.sets = map[Key]*record{}
	}
	if s.sets[key] == nil {
		s.sets[key] = &record{}
	}
	return s.sets[key]
}

func (s *Store) pruneLocked(now time.Time) {
	if now.Sub(s.prunedAt) < recentTime {
		return
	}
	s.prunedAt = now
	maps.DeleteFunc(s.sources, func(_ source, r received) bool { return now.Sub(r.at) >= sourceLife })
	maps.DeleteFunc(s.gateways, func(_ string, w window) bool { return len(w.last(sourceLife, now)) == 0 })

	// A silent set keeps its failures for its next batch, however late. Those that are no problem yet give way to sets with traffic.
	full := len(s.sets) >= maxSets
	maps.DeleteFunc(s.sets, func(_ Key, r *record) bool {
		if r.trial != nil || now.Sub(r.reportedAt) < maxQuiet {
			return false
		}
		recent := r.traffic.survey(now)
		return recent.Bad() == 0 || (full && !recent.failing())
	})
}

// add reports whether the verdict on the set's rollout has changed, apart from its Text.
func (r *record) add(set *SetReport, now time.Time) bool {
	r.reportedAt = now
	requested := false
	for _, row := range set.Rows {
		if row.Against == "" {
			r.traffic.add(row.Counts, now)
		}
		if row.Against == "" && row.Template != "" {
			requested = requested || row.Counts != (Counts{})
		}
	}
	if requested {
		r.noteRequest(now)
	}
	r.noteAvoided(set.Avoided, now)
	if r.trial == nil {
		return false
	}
	before := r.trial.verdict
	r.trial.add(set.Rows, now)
	r.trial.verdict = r.trial.judge(r.requestedAt, now)
	before.Text = r.trial.verdict.Text
	return r.trial.verdict != before
}

func (r *record) noteRequest(now time.Time) {
	if t := r.trial; t != nil && r.requestedAt.After(t.began) {
		t.longestPause = max(t.longestPause, now.Sub(r.requestedAt)-sliceTime)
	}
	r.requestedAt = now
}
