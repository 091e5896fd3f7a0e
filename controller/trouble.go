package controller

import (
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/resume"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/workloop"
)

// Trouble describes a key whose reconciles fail or hang, or an informer whose requests fail or hang.
//
// A key fails if its last error was [Terminal], or if it has failed without a success for 10 seconds. Conflicts count only if
// they recur for that long. A reconcile hangs once it has run for 45 seconds, and for 5 seconds beyond Config.Timeout. Set a
// Timeout if reconciles may take longer than 45 seconds. The same times apply to an informer's attempts to list and watch.
type Trouble struct {
	Controller string     // the controller's name; empty for an informer
	Kind       *kind.Kind // of the controller's For source, or of the informer; nil if the controller has no such source
	Key        Key        // zero for an informer

	Since    time.Time // the start of the first attempt that failed, or of the one that hangs
	Failures int       // the number of consecutive failures; 0 if it only hangs
	Err      error     // the last error; nil if it only hangs
	Terminal bool      // Err is not retried
	Running  time.Time // the start of the attempt in progress; zero if there is none
	Hung     bool      // the attempt in progress hangs
}

// Troubles returns the keys that fail or hang, oldest first. Its cost depends only on the number of those and of the running
// keys. A terminal error is listed until the key's next reconcile succeeds or its object is deleted.
func (c *Controller) Troubles() []Trouble {
	var k *kind.Kind
	if c.objects != nil {
		k = c.objects.kind
	}
	var all []Trouble
	for _, t := range c.loop.Troubles() {
		abandoned := t.Terminal && !t.Hung
		if abandoned && k != nil && !c.exists(t.Key) {
			continue
		}
		all = append(all, Trouble{
			Controller: c.name, Kind: k, Key: t.Key,
			Since: t.Since, Failures: t.Failures, Err: t.Err, Terminal: t.Terminal, Running: t.Running, Hung: t.Hung,
		})
	}
	return all
}

// Troubles returns the troubles of the manager's informers and controllers, oldest first. An informer whose kind the server lacks is not
// listed if the manager can work without it: see [Manager.Optionally] and ManagerConfig.EmptyIfUnserved.
func (m *Manager) Troubles() []Trouble {
	m.mu.Lock()
	controllers := slices.Clone(m.controllers)
	m.mu.Unlock()
	informers := m.known()
	for _, c := range controllers {
		for _, i := range c.watched { // From also takes an informer that the application runs
			if !slices.Contains(informers, i) {
				informers = append(informers, i)
			}
		}
	}
	var all []Trouble
	for _, i := range informers {
		if t, ok := i.trouble(); ok {
			all = append(all, t)
		}
	}
	for _, c := range controllers {
		all = append(all, c.Troubles()...)
	}
	slices.SortStableFunc(all, func(a, b Trouble) int { return a.Since.Compare(b.Since) })
	return all
}

func (m *Manager) noteTrouble() {
	if troubled := private.Of(m).Troubled; troubled != nil {
		troubled()
	}
}

// attempts is the state of an informer's attempts to open a stream.
type attempts struct {
	running  time.Time // the start of the attempt that has yet to open a stream
	opened   time.Time // when the last attempt opened its stream; zero if it has not
	since    time.Time // the start of the first of the failures
	failures int
	lasting  bool // the failures span workloop.Lasting
	logged   bool
}

func (a *attempts) working() bool {
	return !a.opened.IsZero() && time.Since(a.opened) >= resume.WorkingStream
}

// beginAttempt returns a timer that reports a hang. The caller must stop it.
func (i *informer) beginAttempt() *time.Timer {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.attempts.running = time.Now()
	return time.AfterFunc(workloop.Hang, i.logTrouble)
}

// endAttempt records why the attempt that began at the given time, or its stream, has ended.
func (i *informer) endAttempt(began time.Time, err error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.failure = err
	a := &i.attempts
	if a.working() {
		*a = attempts{}
		return
	}
	if a.failures == 0 {
		a.since = began
	}
	a.failures++
	a.lasting = time.Since(a.since) >= workloop.Lasting
	a.running, a.opened = time.Time{}, time.Time{}
}

// logTrouble reports a hang, and without a logger also lasting failures, once until a stream works.
func (i *informer) logTrouble() {
	t, troubled := i.trouble()
	if m := i.manager.Load(); troubled && m != nil {
		m.noteTrouble()
	}
	if !troubled || (!t.Hung && !workloop.Silent(i.logger)) {
		return
	}
	i.mu.Lock()
	logged := i.attempts.logged
	i.attempts.logged = true
	i.mu.Unlock()
	switch {
	case logged:
	case t.Hung:
		reportMistake(i.logger, "the informer of %s has been waiting for the server for %v", i.kind, workloop.Hang)
	default:
		reportMistake(i.logger, "the informer of %s cannot list or watch, and keeps trying: %v", i.kind, t.Err)
	}
}

func (i *informer) resetAttempts() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.attempts = attempts{}
}

// trouble returns false unless the informer's requests fail or hang.
func (i *informer) trouble() (Trouble, bool) {
	i.mu.Lock()
	a, err := i.attempts, i.failure
	i.mu.Unlock()
	t := Trouble{Kind: i.kind, Since: a.running, Running: a.running}
	t.Hung = !a.running.IsZero() && time.Since(a.running) >= workloop.Hang
	if a.failures > 0 {
		t.Since, t.Failures, t.Err = a.since, a.failures, err
	}
	dispensable := apierrors.IsNotFound(err) && (i.absent.Load() || i.optional.Load())
	failing := a.lasting && !a.working() && !dispensable
	return t, t.Hung || failing
}
