package controllertest

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/controller/controllertest/internal/reconciles"
)

// Failing returns an error for each key whose last reconcile has failed and will be retried, or nil if there is none. Idle
// does not wait for a long backoff, and only logs these errors. To fail on them:
//
//	require.NoError(t, cp.Failing())
func (cp *ControlPlane) Failing() error {
	f := &cp.failures
	f.mu.Lock()
	defer f.mu.Unlock()
	var all []error
	for _, key := range slices.Sorted(maps.Keys(f.byKey)) {
		if s := f.byKey[key]; s.err != nil {
			all = append(all, fmt.Errorf("controller %s has failed %d times in a row: %w", key, s.count, s.err))
		}
	}
	return errors.Join(all...)
}

// observed returns the logger for a manager that reports to an observer.
func (cp *ControlPlane) observed(to reconciles.Observer) *zap.Logger {
	return reconciles.Logger(cp.cfg.logger, to)
}

// failures is the observer behind Failing.
type failures struct {
	mu    sync.Mutex
	byKey map[string]streak
}

type streak struct {
	count int
	err   error // nil from the start of a retry until it fails
}

func (f *failures) Reconciling(key string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if s := f.byKey[key]; s.err != nil {
		f.byKey[key] = streak{count: s.count}
	} else {
		delete(f.byKey, key)
	}
}

func (f *failures) Failed(key string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byKey == nil {
		f.byKey = map[string]streak{}
	}
	f.byKey[key] = streak{f.byKey[key].count + 1, err}
}

// Panicked does nothing: the manager counts panics.
func (f *failures) Panicked(string) {}
