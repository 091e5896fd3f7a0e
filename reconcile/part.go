package reconcile

import (
	"context"
	"fmt"
	"log"
	"runtime/debug"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/workloop"
)

// part supervises a source or the election: it retries the function and tracks its health.
type part struct {
	name    string
	logger  *zap.Logger
	changed chan<- struct{} // that of the watchdog; nil for the election

	mu        sync.Mutex
	err       error
	unhealthy time.Time     // since when err is set; zero if it is nil
	since     time.Time     // of the first failure since it last worked
	alerted   bool          // since it last worked
	listing   time.Duration // how long the source's last complete listing took
}

// The bounds of the pause before a part starts again.
const (
	minRestart = 100 * time.Millisecond
	maxRestart = 10 * time.Second
)

// retry calls f until it succeeds or ctx is done. It returns only terminal errors.
func (p *part) retry(ctx context.Context, f func() error) error {
	backoff := workloop.Backoff{Base: minRestart, Max: maxRestart}
	var unhealthy time.Time // since when its calls have kept failing
	for failures := 0; ; failures++ {
		began := time.Now()
		err := p.call(f)
		if err == nil || ctx.Err() != nil {
			return nil
		}
		if workloop.IsTerminal(err) {
			return fmt.Errorf("%s: %w", p.name, err)
		}

		// A call that fails again soon has not ended the illness, even if it has called Complete.
		if time.Since(began) > maxRestart {
			failures, unhealthy = 0, time.Time{}
		}
		p.fail(err)
		unhealthy = p.backdate(unhealthy)
		if !sleep(ctx, backoff.Delay(failures)) {
			return nil
		}
	}
}

func (p *part) call(f func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("panic: %v", v)
			p.alert(fmt.Errorf("%s: %w\n%s", p.name, err, debug.Stack()))
		}
	}()
	return f()
}

// failIfSlow calls f, and marks the part as failing once f has run for slowListing.
func (p *part) failIfSlow(f func()) {
	marked := make(chan struct{})
	slow := time.AfterFunc(slowListing, func() {
		defer close(marked)
		p.set(fmt.Errorf("listing its keys has taken more than %v", slowListing))
		p.logger.Warn("a source is slow", zap.Error(p.health()))
		if workloop.Silent(p.logger) {
			p.alertOnce()
		}
	})
	defer func() {
		if !slow.Stop() {
			<-marked // or it could overwrite the result of f
		}
	}()
	f()
}

// alert reports a likely mistake in the application, even if there is no logger.
func (p *part) alert(err error) {
	switch {
	case err == nil:
	case !workloop.Silent(p.logger):
		p.logger.Error("the loop is not working", zap.Error(err))
	default:
		log.Printf("keelson: %v", err)
	}
}

// alertOnce reports the part's health, unless it has done so since the part last worked.
func (p *part) alertOnce() {
	p.mu.Lock()
	alerted := p.alerted
	p.alerted = alerted || p.err != nil
	p.mu.Unlock()
	if !alerted {
		p.alert(p.health())
	}
}

func (p *part) recovered() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.setLocked(nil)
	p.since, p.alerted = time.Time{}, false
}

func (p *part) fail(err error) {
	p.mu.Lock()
	p.setLocked(err)
	if p.since.IsZero() {
		p.since = time.Now()
	}
	lasting := time.Since(p.since) >= workloop.Lasting
	p.mu.Unlock()
	if lasting && workloop.Silent(p.logger) {
		p.alertOnce()
	}
	p.logger.Warn("failed, and will be retried", zap.String("part", p.name), zap.Error(err))
}

func (p *part) set(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.setLocked(err)
}

func (p *part) setLocked(err error) {
	before := p.err
	p.err = err
	switch {
	case err == nil && before != nil:
		p.unhealthy = time.Time{}
	case err != nil && before == nil:
		p.unhealthy = time.Now()
	default:
		return
	}
	notify(p.changed)
}

// backdate moves the beginning of the current illness to an earlier time, unless that is zero. It returns the beginning.
func (p *part) backdate(to time.Time) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !to.IsZero() && to.Before(p.unhealthy) {
		p.unhealthy = to
		notify(p.changed)
	}
	return p.unhealthy
}

// listed records the duration of a source's listing.
func (p *part) listed(took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.listing = took
}

// illness returns since when the part is unhealthy, or the zero time, and the duration of its last listing.
func (p *part) illness() (since time.Time, listing time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.unhealthy, p.listing
}

func (p *part) health() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", p.name, p.err)
}

// sleep returns false if ctx is done.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
