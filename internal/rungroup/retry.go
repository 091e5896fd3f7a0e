package rungroup

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"
)

// The delay between attempts doubles from minDelay to maxDelay.
const (
	minDelay = 250 * time.Millisecond
	maxDelay = 10 * time.Second
)

// Retry calls attempt, with exponential backoff, until it reports that it is done or ctx is canceled.
func Retry(ctx context.Context, attempt func() (done bool)) {
	for delay := minDelay; ctx.Err() == nil && !attempt(); delay = min(2*delay, maxDelay) {
		Sleep(ctx, delay)
	}
}

// Sleep waits for d and reports whether ctx is still live.
func Sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
	return ctx.Err() == nil
}

// logInterval is how often a failure that persists is logged again.
const logInterval = time.Minute

// Failures holds the current error of each component that is being retried. It is safe for concurrent use.
type Failures struct {
	OnFailure func() // called for each error that is reported; set it before the first, or leave it nil

	log     *zap.Logger
	mu      sync.Mutex
	current map[string]failure
}

type failure struct {
	err    error
	logged time.Time
}

// NewFailures returns an empty set that logs failures and recoveries to log.
func NewFailures(log *zap.Logger) *Failures {
	return &Failures{log: log, current: map[string]failure{}}
}

// Report records the result of a component's latest attempt; nil means that it works.
func (f *Failures) Report(component string, err error) {
	f.mu.Lock()
	last, failing := f.current[component]
	due := err != nil && (!failing || time.Since(last.logged) >= logInterval)
	if due {
		last.logged = time.Now()
	}
	if err == nil {
		delete(f.current, component)
	} else {
		f.current[component] = failure{err, last.logged}
	}
	f.mu.Unlock()
	if err != nil && f.OnFailure != nil {
		f.OnFailure()
	}
	switch {
	case due:
		f.log.Error("component failed and will be retried", zap.String("component", component), zap.Error(err))
	case err == nil && failing:
		f.log.Info("component recovered", zap.String("component", component))
	}
}

// Of returns a component's current error, or nil.
func (f *Failures) Of(component string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.current[component].err
}

// Err joins the current errors, sorted by component. It is nil if there are none.
func (f *Failures) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	var errs []error
	for _, component := range slices.Sorted(maps.Keys(f.current)) {
		errs = append(errs, componentError{component, f.current[component].err})
	}
	return errors.Join(errs...)
}

// componentError names its component on each line, and omits duplicate lines: a component may fail in the same way for many objects.
type componentError struct {
	component string
	err       error
}

func (e componentError) Unwrap() error { return e.err }

func (e componentError) Error() string {
	const most = 5
	var lines []string
	for line := range strings.SplitSeq(e.err.Error(), "\n") {
		switch line = e.component + ": " + line; {
		case slices.Contains(lines, line):
		case len(lines) == most:
			return strings.Join(lines, "\n") + " (the log has further errors)"
		default:
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "\n")
}

// stableAfter is how long a restarted component must run to count as recovered.
const stableAfter = time.Second

// Supervise runs a component until ctx is canceled. It reports each failure and restarts the component with backoff.
func (f *Failures) Supervise(ctx context.Context, component string, run func(context.Context) error) {
	Retry(ctx, func() bool {
		reported := make(chan struct{})
		stable := time.AfterFunc(stableAfter, func() {
			defer close(reported)
			f.Report(component, nil)
		})
		err := run(ctx)
		if !stable.Stop() {
			<-reported
		}
		if ctx.Err() != nil {
			return true
		}
		if err == nil {
			err = errors.New("stopped unexpectedly")
		}
		f.Report(component, err)
		return false
	})
}
