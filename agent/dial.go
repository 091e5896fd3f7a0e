package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

// connectTimeout limits the wait for a unit to accept a connection.
const connectTimeout = 10 * time.Second

// errNotStarted means that a binding has no running attempt.
var errNotStarted = errors.New("the unit is not running")

// serveDial connects a client with a TCP port of the binding that the request names.
func (s *supervisor) serveDial(out http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	w := (*s.workers.Load())[string(CallOf(r).UID)+"."+query.Get("fence")]
	if w == nil || !w.sleeper.idle.enter() {
		http.Error(out, errNotStarted.Error(), http.StatusConflict)
		return
	}
	defer w.sleeper.idle.leave()
	conn, err := connectTo(r.Context(), w.binding, query.Get("port"))
	switch {
	case errors.Is(err, errNotStarted):
		http.Error(out, err.Error(), http.StatusConflict)
	case err != nil:
		http.Error(out, err.Error(), agentapi.StatusRefused)
	default:
		duplex.ServeDial(out, r, conn)
	}
}

// connectTo opens a connection to a port. A unit is reported as Running just before it starts, and may be ready before it listens, so
// this keeps trying for the first seconds of an attempt.
func connectTo(ctx context.Context, b *binding, name string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	began := time.Now()
	for delay := 250 * time.Microsecond; ; delay = min(2*delay, 50*time.Millisecond) {
		err, since := errNotStarted, began
		if a := b.running.Load(); a != nil && a.ctx.Err() == nil {
			var conn net.Conn
			if conn, err = a.connectTo(ctx, name); err == nil {
				return conn, nil
			}
			since = a.sockets.since
		}
		if b.wanted.Err() != nil {
			return nil, errNotStarted
		}
		if time.Since(since) >= minPatience || !rungroup.Sleep(ctx, delay) {
			return nil, err
		}
	}
}

func (a *attempt) connectTo(ctx context.Context, name string) (net.Conn, error) {
	e, err := a.endpointOf(ctx, name)
	if err != nil {
		return nil, err
	}
	conn, err := e.dial(ctx)
	if err != nil {
		return nil, fmt.Errorf("the unit accepts no connection at its port %s: %w", name, err)
	}
	return conn, nil
}
