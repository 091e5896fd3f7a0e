package scheduler

import (
	"context"
	"fmt"
	"sync"
	"time"
)

const (
	// idleAttempts is the number of failures after which Idle no longer waits for a unit's backoff.
	idleAttempts = 3
	// idleBinding is how long Idle waits for a binding, which may be waiting for a permit or a volume.
	idleBinding = time.Second
)

// Idle waits until the scheduler has seen everything that the API server has, and has bound or refused each unit. It does
// not wait for a unit that keeps failing, nor longer than a second for a binding that waits for a permit or a volume. It
// implements controller.Idler.
func (s *Scheduler) Idle(ctx context.Context) error {
	parts := []func(context.Context) error{s.othersIdle, s.targets.Idle, s.unitsIdle, s.queue.idle, s.binding.idle, s.recorder.Idle}
	for {
		before, _, _ := s.binding.state()
		for _, idle := range parts {
			if err := idle(ctx); err != nil {
				return fmt.Errorf("the scheduler is busy: %w", err)
			}
		}
		if after, _, _ := s.binding.state(); after == before {
			return nil
		}
	}
}

func (s *Scheduler) unitsIdle(ctx context.Context) error {
	for _, k := range s.kinds {
		if err := k.informer.Idle(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (s *Scheduler) othersIdle(ctx context.Context) error {
	if s.others == nil {
		return nil
	}
	return s.others.Idle(ctx)
}

// idle waits until no unit is ready, being decided or in an early backoff.
func (q *queue) idle(ctx context.Context) error {
	for {
		q.mu.Lock()
		busy, until := q.busy, time.Now().Add(time.Minute)
		for _, e := range q.entries {
			busy = busy || e.state == ready
			if e.state == backingOff && e.failures <= idleAttempts && time.Until(e.until) < 10*time.Second {
				busy, until = true, e.until.Add(time.Millisecond)
			}
			if !e.due.IsZero() && e.attempts <= idleAttempts && time.Until(e.due) < 10*time.Second {
				busy, until = true, e.due.Add(time.Millisecond)
			}
		}
		drained := subscribe(&q.drained)
		q.mu.Unlock()
		if !busy {
			return nil
		}
		if err := await(ctx, drained, until); err != nil {
			return err
		}
	}
}

// tasks is a sync.WaitGroup that Idle can inspect.
type tasks struct {
	group sync.WaitGroup

	mu      sync.Mutex
	started uint64
	running int
	last    time.Time     // when a task last started or finished
	ended   chan struct{} // closed when a task finishes; nil unless a caller is waiting
}

func (t *tasks) Go(f func()) {
	t.mu.Lock()
	t.started, t.running, t.last = t.started+1, t.running+1, time.Now()
	t.mu.Unlock()
	t.group.Go(func() {
		f()
		t.mu.Lock()
		defer t.mu.Unlock()
		t.running, t.last = t.running-1, time.Now()
		notify(&t.ended)
	})
}

func (t *tasks) Wait() { t.group.Wait() }

// state returns how many tasks have started and, if some are worth waiting for, a deadline and a channel that is closed when the next one
// finishes.
func (t *tasks) state() (started uint64, ended <-chan struct{}, until time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if until = t.last.Add(idleBinding); t.running > 0 && time.Now().Before(until) {
		ended = subscribe(&t.ended)
	}
	return t.started, ended, until
}

func (t *tasks) idle(ctx context.Context) error {
	for {
		_, ended, until := t.state()
		if ended == nil {
			return nil
		}
		if err := await(ctx, ended, until); err != nil {
			return err
		}
	}
}

// subscribe returns a channel that the next notify closes.
func subscribe(c *chan struct{}) <-chan struct{} {
	if *c == nil {
		*c = make(chan struct{})
	}
	return *c
}

func notify(c *chan struct{}) {
	if *c != nil {
		close(*c)
		*c = nil
	}
}

// await waits for a notification or a time.
func await(ctx context.Context, c <-chan struct{}, until time.Time) error {
	timer := time.NewTimer(time.Until(until))
	defer timer.Stop()
	select {
	case <-c:
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err()
}
