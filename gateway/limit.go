package gateway

import (
	"fmt"
	"net/http"
	"sync"

	"k8s.io/apimachinery/pkg/types"
)

// limit counts something in total and for each unit. Each successful take needs its release.
type limit struct {
	maxTotal, maxPerUnit   int
	totalError, unitsError *Error

	mu     sync.Mutex
	total  int
	byUnit map[types.UID]int // without zeros
}

func newLimit(what string, maxTotal, maxPerUnit int) *limit {
	return &limit{
		maxTotal: maxTotal, maxPerUnit: maxPerUnit, byUnit: map[types.UID]int{},
		totalError: temporary(http.StatusServiceUnavailable, fmt.Sprintf("too many %s at this gateway: the limit is %d", what, maxTotal)),
		unitsError: temporary(http.StatusTooManyRequests, fmt.Sprintf("too many %s for this unit: the limit is %d", what, maxPerUnit)),
	}
}

func (l *limit) take() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.total >= l.maxTotal {
		return l.totalError
	}
	l.total++
	return nil
}

func (l *limit) release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total--
}

func (l *limit) takeFor(unit types.UID) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byUnit[unit] >= l.maxPerUnit {
		return l.unitsError
	}
	l.byUnit[unit]++
	return nil
}

func (l *limit) releaseFor(unit types.UID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byUnit[unit]--; l.byUnit[unit] == 0 {
		delete(l.byUnit, unit)
	}
}

func (l *limit) takenFor(unit types.UID) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byUnit[unit]
}

// takeBoth is take and takeFor. release may be called more than once.
func (l *limit) takeBoth(unit types.UID) (release func(), err error) {
	if err := l.takeFor(unit); err != nil {
		return nil, err
	}
	if err := l.take(); err != nil {
		l.releaseFor(unit)
		return nil, err
	}
	return sync.OnceFunc(func() {
		l.release()
		l.releaseFor(unit)
	}), nil
}
