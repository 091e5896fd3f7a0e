package reconcile

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/workloop"
	"github.com/keelson-dev/keelson/reconcile/internal/candidacy"
)

const (
	// The bounds of the pause before a loop that has resigned because of a source campaigns again.
	minResigned = 10 * time.Second
	maxResigned = time.Minute
	// sourceGrace is how long such a loop waits for its canceled sources before it resigns. A call that hangs may ignore its context.
	sourceGrace = 10 * time.Second
)

// runTerms campaigns and leads in turn, until ctx is done or an error is terminal.
func (l *Loop[K]) runTerms(ctx context.Context) error {
	defer func() {
		for _, keys := range l.keys { // a source can outlast its term
			keys.turn <- struct{}{}
		}
	}()

	backoff := workloop.Backoff{Base: minResigned, Max: maxResigned}
	for {
		candidate, declared := candidacy.New(ctx)
		term, resign, err := l.campaign(candidate)
		if term == nil {
			return err
		}

		declared.CannotResign.Store(resign == nil)
		unfit, err := l.runTerm(ctx, term, resign, func() { declared.Unfit.Store(true) })
		pause := minRestart
		if unfit {
			pause = backoff.Delay(l.watchdog.resignations)
			l.watchdog.resignations++
		}
		if err != nil || !sleep(ctx, pause) {
			return err
		}
	}
}

// campaign returns a nil term if ctx is done or the election has failed permanently.
func (l *Loop[K]) campaign(ctx context.Context) (term context.Context, resign func(), err error) {
	defer l.election.recovered()
	err = l.election.retry(ctx, func() error {
		// A healthy follower blocks in Lead indefinitely, so an earlier failure expires.
		defer time.AfterFunc(maxRestart, l.election.recovered).Stop()
		won, release, err := l.cfg.Lead(ctx)
		if err != nil {
			return err
		}
		if won == nil {
			return Terminal(errors.New("Config.Lead returned neither a context nor an error"))
		}
		term, resign = won, release
		return nil
	})
	return term, resign, err
}

// runTerm runs the sources and then the workers, until ctx or term is done. unfit means that it has ended the term because of a source.
// If resign is nil it never does so, since no standby could take over.
//
// An unfit loop does not wait for a source that hangs. It must take part in later terms, to end those that the other loops of a shared
// election win.
func (l *Loop[K]) runTerm(ctx, term context.Context, resign, declareUnfit func()) (unfit bool, _ error) {
	term, cancel := context.WithCancel(term)
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()

	var running, listing sync.WaitGroup
	running.Go(func() { l.catchUps.run(term) })
	failures := make(chan error, len(l.sources))
	for i, source := range l.sources {
		listing.Add(1)
		listed := sync.OnceFunc(listing.Done)
		context.AfterFunc(term, listed)
		running.Go(func() {
			if err := l.keys[i].follow(term, source, listed); err != nil {
				failures <- err
				cancel()
			}
		})
	}

	// The watchdog runs as long as the sources do, since one that hangs can outlast the term.
	following, returned := context.WithCancel(context.Background())
	go func() {
		running.Wait()
		returned()
	}()
	var watching sync.WaitGroup
	if resign != nil {
		watching.Go(func() {
			if cause := l.watchdog.watch(following); cause != nil {
				unfit = true
				declareUnfit()
				l.election.fail(fmt.Errorf("resigned, because a source is unhealthy: %w", cause))
				cancel()
				sleep(following, sourceGrace)
			}
		})
	}

	// A term that ends before the sources are complete proves nothing: another loop of a shared election may have ended it.
	listing.Wait()
	proven := term.Err() == nil
	if proven {
		l.work(term) // a reconcile that hangs is never abandoned, because it could overlap with the successor's
	}
	watching.Wait()
	if proven && !unfit {
		l.watchdog.resignations = 0
	}

	if resign != nil {
		resign()
	}
	if !unfit {
		<-following.Done()
	}

	var errs []error
	for len(failures) > 0 {
		errs = append(errs, <-failures)
	}
	return unfit, errors.Join(errs...)
}

// work runs the workers until term is done, and waits for them.
func (l *Loop[K]) work(term context.Context) {
	close(l.synced) // only this goroutine writes the field
	l.core.Work(term)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.synced = make(chan struct{})
}
