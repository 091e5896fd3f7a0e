package workloop

import (
	"cmp"
	"slices"
	"time"
)

const (
	// Lasting is how long attempts must fail to count as trouble. It outlasts a stale cache and an election.
	Lasting = 10 * time.Second
	// Hang is how long an attempt may run before it counts as hung, unless it has a longer timeout.
	Hang = 45 * time.Second

	timeoutGrace     = 5 * time.Second // for a reconcile to return after its timeout
	expectedFailures = 3               // the fewest failures in a row at which an expected error is trouble

	announceAfter = time.Second // a shorter failure, such as a conflict with another writer, is not worth an event
	announceEvery = time.Minute
)

// Trouble describes a key that fails or hangs. Its public counterparts document the fields.
type Trouble[K comparable] struct {
	Key      K
	Since    time.Time
	Failures int
	Err      error
	Terminal bool
	Running  time.Time
	Hung     bool
}

// streak is the consecutive failures of a key. A success ends it.
type streak struct {
	since    instant // the start of the first failed reconcile
	failures int     // unlike the count of the back-off, it includes terminal errors
	err      error
	terminal bool
	pinned   bool // Config.Exists has the key, so its item is not retired
	logged   bool // by the watchdog

	// The worker that runs the key owns these fields, and needs no lock.
	panicked              bool // a panic has been printed
	firstEnded, announced instant
}

func (s *streak) due(now instant) bool { return s.terminal || now.sub(s.since) >= Lasting }

// failing returns the streak of a task that has failed.
func (t *task[K, C]) failing() *streak {
	if t.streak == nil {
		t.streak = &streak{since: t.began}
	}
	return t.streak
}

func (l *Loop[K, C]) announce(t *task[K, C], o *outcome) {
	s := t.failing()
	s.firstEnded = cmp.Or(s.firstEnded, o.ended)
	lasts := o.terminal || o.ended.sub(s.firstEnded) >= announceAfter
	recent := s.announced != 0 && o.ended.sub(s.announced) < announceEvery
	if l.cfg.Announce == nil || !lasts || recent {
		return
	}
	if l.cfg.Announce(t.Key, o.err) {
		s.announced = o.ended
	}
}

// noteFailure extends the streak of a key. It needs mu.
func (l *Loop[K, C]) noteFailure(t *task[K, C], o *outcome, retryAfter time.Duration) {
	it, s := t.item, t.failing()
	it.streak = s
	s.failures++
	s.err, s.terminal, s.pinned = o.err, o.terminal, o.exists && !it.dropped

	// The time that a retry waits for a worker does not count: a backlog does not make a single failure last.
	lasts := o.ended.add(retryAfter).sub(s.since) >= Lasting
	if o.expected {
		lasts = s.failures >= expectedFailures && t.began.sub(s.since) >= Lasting
	}
	if lasts || o.terminal {
		l.failing[it] = struct{}{}
		l.noteTrouble()
	}
}

func (l *Loop[K, C]) noteTrouble() {
	if l.cfg.Troubled != nil {
		l.cfg.Troubled()
	}
}

func (q *Queue[K, C]) endStreak(it *item[K, C]) {
	if it.streak != nil {
		it.streak = nil
		delete(q.failing, it)
	}
}

// forgetFailing ends all streaks when the workers stop, since another process may repair the keys.
func (q *Queue[K, C]) forgetFailing() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, it := range q.items {
		if it.streak != nil {
			q.endStreak(it)
			q.retire(it)
		}
	}
}

// Troubles returns the keys that fail or hang, oldest first. It visits only those and the running keys.
func (l *Loop[K, C]) Troubles() []Trouble[K] {
	var all []Trouble[K]
	l.mu.Lock()
	now := l.now()
	for it := l.running.first; it != nil; it = it.next {
		if l.hung(it, now) {
			all = append(all, l.trouble(it, now))
		}
	}
	for it := range l.failing {
		if it.streak.due(now) && !l.hung(it, now) {
			all = append(all, l.trouble(it, now))
		}
	}
	l.mu.Unlock()
	slices.SortFunc(all, func(a, b Trouble[K]) int { return a.Since.Compare(b.Since) })
	return all
}

func (l *Loop[K, C]) hung(it *item[K, C], now instant) bool {
	age := now.sub(it.began)
	return it.began != 0 && age >= Hang && age-timeoutGrace >= l.cfg.Timeout
}

// trouble converts instants by the epoch alone, so that Since is the same in every call.
func (l *Loop[K, C]) trouble(it *item[K, C], now instant) Trouble[K] {
	t := Trouble[K]{Key: it.key, Hung: l.hung(it, now)}
	if it.began != 0 {
		t.Running = l.epoch.Add(time.Duration(it.began))
		t.Since = t.Running
	}
	if s := it.streak; s != nil {
		t.Since = l.epoch.Add(time.Duration(s.since))
		t.Failures, t.Err, t.Terminal = s.failures, s.err, s.terminal
	}
	return t
}
