package gateway

import (
	"fmt"
	"net/http"
	"sync"

	"k8s.io/apimachinery/pkg/types"
)

// limit enforces a limit in total, for each tenant and for each unit.
type limit struct {
	total   *counter[struct{}]
	tenants *counter[string]
	units   *counter[types.UID]
}

func newLimit(what string, total, perTenant, perUnit int) *limit {
	return &limit{
		total:   newCounter[struct{}](total, http.StatusServiceUnavailable, what+" at this gateway"),
		tenants: newCounter[string](perTenant, http.StatusTooManyRequests, what+" for this tenant"),
		units:   newCounter[types.UID](perUnit, http.StatusTooManyRequests, what+" for this unit"),
	}
}

// take acquires a slot of the total and of a tenant.
func (l *limit) take(tenant string) error {
	if err := l.total.take(struct{}{}); err != nil {
		return err
	}
	err := l.tenants.take(tenant)
	if err != nil {
		l.total.release(struct{}{})
	}
	return err
}

func (l *limit) release(tenant string) {
	l.tenants.release(tenant)
	l.total.release(struct{}{})
}

// takeAll is like take, but also acquires a slot of a unit. release may be called more than once.
func (l *limit) takeAll(tenant string, unit types.UID) (release func(), err error) {
	if err := l.units.take(unit); err != nil {
		return nil, err
	}
	if err := l.take(tenant); err != nil {
		l.units.release(unit)
		return nil, err
	}
	return sync.OnceFunc(func() {
		l.release(tenant)
		l.units.release(unit)
	}), nil
}

// counter has the same limit for each key. Each successful take needs its release.
type counter[K comparable] struct {
	limit int
	full  *Error

	mu    sync.Mutex
	byKey map[K]int // without zeros
}

func newCounter[K comparable](limit, code int, what string) *counter[K] {
	return &counter[K]{limit: limit, full: temporary(code, fmt.Sprintf("too many %s: the limit is %d", what, limit)), byKey: map[K]int{}}
}

func (c *counter[K]) take(key K) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byKey[key] >= c.limit {
		return c.full
	}
	c.byKey[key]++
	return nil
}

func (c *counter[K]) release(key K) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byKey[key]--; c.byKey[key] == 0 {
		delete(c.byKey, key)
	}
}

func (c *counter[K]) taken(key K) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byKey[key]
}
