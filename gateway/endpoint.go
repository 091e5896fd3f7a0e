package gateway

import (
	"strconv"
	"sync"

	"k8s.io/apimachinery/pkg/types"
)

// endpointKey identifies the requests that can share connections.
type endpointKey struct {
	unit   types.UID
	fence  int64 // excludes the connections to an agent that was cut off
	port   string
	forSet bool   // a set's request must not get a connection that the unit's claimant has opened
	member string // excludes the connections through a member that the client has left

	// owner is set for a request that is being repeated. It needs a new connection, since pooled connections tend to break together.
	owner *exchange
}

// endpoints groups the connections that the transports pool. The transports cannot close only the connections to one unit.
type endpoints struct {
	mu      sync.Mutex // also guards each endpoint
	current map[endpointKey]*endpoint
	created int
}

// endpoint is current until it is retired, or has neither requests nor connections. Only then is a new endpoint created for its key.
type endpoint struct {
	all  *endpoints
	key  endpointKey
	host string // the key of its connections in the transports' pools; never reused

	dials dialQueue // has its own lock

	requests  int
	conns     map[*conn]bool // without the upgraded ones
	unguarded map[*conn]bool // a set's connections that the agent is not yet known to guard
	retired   bool
	draining  bool // it is retired because its unit is about to stop
}

// enter adds a request to an endpoint. The caller then calls leave.
func (es *endpoints) enter(key endpointKey) *endpoint {
	es.mu.Lock()
	defer es.mu.Unlock()
	e := es.current[key]
	if e == nil {
		es.created++
		e = &endpoint{all: es, key: key, host: "unit" + strconv.Itoa(es.created), conns: map[*conn]bool{}, unguarded: map[*conn]bool{}}
		es.current[key] = e
	}
	e.requests++
	return e
}

func (e *endpoint) leave() { e.update(func() { e.requests-- }) }

// retire closes the connections as soon as no request can be using one.
func (e *endpoint) retire() { e.update(func() { e.retired = true }) }

// drain retires the endpoint of a unit that is about to stop. Its agent waits for the connections to close.
func (e *endpoint) drain() { e.update(func() { e.retired, e.draining = true, true }) }

func (e *endpoint) isDraining() bool {
	e.all.mu.Lock()
	defer e.all.mu.Unlock()
	return e.draining
}

func (e *endpoint) add(c *conn) {
	e.update(func() {
		e.conns[c] = true
		if e.key.forSet {
			e.unguarded[c] = true
		}
	})
}

func (e *endpoint) remove(c *conn) {
	e.update(func() {
		delete(e.conns, c)
		delete(e.unguarded, c)
	})
}

// guarded reports whether the agent would close all the connections of a set if the unit were claimed.
func (e *endpoint) guarded() bool {
	e.all.mu.Lock()
	defer e.all.mu.Unlock()
	for c := range e.unguarded {
		if !c.Guarded() {
			return false
		}
		delete(e.unguarded, c)
	}
	return true
}

func (e *endpoint) update(change func()) {
	var unused map[*conn]bool
	e.all.mu.Lock()
	change()
	if (e.retired || e.requests+len(e.conns) == 0) && e.all.current[e.key] == e {
		delete(e.all.current, e.key)
	}
	if e.retired && e.requests == 0 && len(e.conns) > 0 {
		unused, e.conns = e.conns, map[*conn]bool{}
	}
	e.all.mu.Unlock()
	for c := range unused {
		_ = c.Close() // never fails
	}
}
