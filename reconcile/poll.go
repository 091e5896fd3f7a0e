package reconcile

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/keelson-dev/keelson/internal/workloop"
)

// Poll returns a source that calls list at once, and then an interval after each call. It reports the keys that have appeared,
// have vanished, or have another value, such as a row's version. A call that fails changes no keys. The interval must be positive.
//
// When keys are enqueued that no source has, it calls list early, once for all of them. Early calls are at least a second apart
// and take at most a tenth of the time. list must see every write that has returned, so it must not read from a replica that lags.
//
// [Loop.Health] reports a call that has run for a minute. The call is canceled only if the loop resigns, so list should set its
// own deadline.
func Poll[K, V comparable](interval time.Duration, list func(context.Context) (map[K]V, error)) Source[K] {
	return func(ctx context.Context, keys *Keys[K]) error {
		if interval <= 0 {
			return Terminal(fmt.Errorf("the interval of Poll is %v, want more than 0", interval))
		}
		if list == nil {
			return Terminal(errors.New("the function of Poll is nil"))
		}
		p := &poller[K, V]{keys: keys, interval: interval, list: list, requested: make(chan struct{}, 1)}
		keys.OnCatchUp(func(func()) { notify(p.requested) }) // every poll confirms by itself
		return p.run(ctx)
	}
}

// The bounds of the pause after an early poll. It grows while polls fail.
const (
	minEarlyPause = time.Second
	maxEarlyPause = time.Minute
)

// earlyPauseFactor relates the pause after an early poll to its duration.
const earlyPauseFactor = 9

// poller is one call of a Poll source.
type poller[K, V comparable] struct {
	keys      *Keys[K]
	interval  time.Duration
	list      func(context.Context) (map[K]V, error)
	requested chan struct{}

	known      map[K]V
	pauseUntil time.Time // no early poll starts before then
}

func (p *poller[K, V]) run(ctx context.Context) error {
	done := p.keys.catchUps.begin(p.keys)
	current, err := p.list(ctx)
	if err != nil {
		return err
	}
	p.report(current)
	done()

	backoff, failures := workloop.Backoff{Base: minEarlyPause, Max: maxEarlyPause}, 0
	for p.wait(ctx) {
		began, awaited := time.Now(), p.keys.catchUps.awaits(p.keys)
		done = p.keys.catchUps.begin(p.keys)
		p.keys.part.failIfSlow(func() { current, err = p.list(ctx) })
		switch {
		case ctx.Err() != nil || workloop.IsTerminal(err):
			return err
		case err != nil:
			failures++
			p.keys.part.fail(err) // starting over would reconcile every key
		default:
			failures = 0
			p.report(current)
			done()
		}
		if awaited {
			pause := max(backoff.Delay(failures), earlyPauseFactor*time.Since(began))
			p.pauseUntil = time.Now().Add(pause)
		}
	}
	return nil
}

// wait returns when the next poll is due, or false if ctx is done.
func (p *poller[K, V]) wait(ctx context.Context) bool {
	regular := time.After(p.interval)
	for {
		var early <-chan time.Time
		if p.keys.catchUps.awaits(p.keys) {
			early = time.After(time.Until(p.pauseUntil))
		}
		select {
		case <-p.requested:
			continue
		case <-regular:
		case <-early:
		case <-ctx.Done():
		}
		return ctx.Err() == nil
	}
}

// report reports the changes since the last poll.
func (p *poller[K, V]) report(current map[K]V) {
	for key, value := range current {
		if old, ok := p.known[key]; !ok || old != value {
			p.keys.Add(key)
		}
	}
	for key := range p.known {
		if _, ok := current[key]; !ok {
			p.keys.Remove(key)
		}
	}
	p.keys.Complete()
	p.known = maps.Clone(current) // its owner may reuse it
}
