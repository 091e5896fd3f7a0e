package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// connectTimeout limits the wait for a unit to accept a connection.
const connectTimeout = 10 * time.Second

var (
	// errNotStarted means that a binding has no running attempt.
	errNotStarted = errors.New("the unit is not running")

	errStopping = errors.New("the unit is stopping, and takes no new connections")
)

// serveDial connects a client with a TCP port of the binding that the request names.
func (s *supervisor) serveDial(out http.ResponseWriter, r *http.Request) {
	w := (*s.workers.Load())[string(CallOf(r).UID)+"."+r.URL.Query().Get("fence")]
	if w != nil && r.URL.Query().Has(agentapi.DialSetParameter) {
		w = cmp.Or(s.standInFor(w), w)
	}
	if w == nil || !w.sleeper.idle.enter() {
		http.Error(out, errNotStarted.Error(), http.StatusConflict)
		return
	}
	defer w.sleeper.idle.leave()
	w.dials.serve(out, r)
}

// standInFor returns the held run that serves the set of a waiting binding, or nil. If the run belongs to a tenant, its own dials reject
// connections for the set.
func (s *supervisor) standInFor(w *worker) *worker {
	if id := w.gate.standIn.Load(); id != nil {
		return (*s.workers.Load())[*id]
	}
	return nil
}

// serveConnections serves agentapi.ConnectionsPath.
func (s *supervisor) serveConnections(out http.ResponseWriter) {
	counts := map[types.UID]int{}
	for _, w := range *s.workers.Load() {
		if n := w.sleeper.idle.count(); n > 0 {
			counts[w.unit().GetUID()] += n
		}
	}
	_ = json.NewEncoder(out).Encode(counts) // fails only if the caller has left
}

// dials serves the dials of a binding. It is safe for concurrent use.
type dials struct {
	*binding
	unclaimed context.Context // canceled when the unit stops serving its set
	claim     context.CancelFunc
}

func newDials(b *binding) dials {
	unclaimed, claim := context.WithCancel(context.Background())
	return dials{b, unclaimed, claim}
}

// noteVersion must receive each version of the unit before the application does.
func (d dials) noteVersion(unit kind.Instance) {
	if unit.GetLabels()[ClaimLabel] != "" {
		d.claim()
	}
}

func (d dials) serve(out http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	forSet := query.Has(agentapi.DialSetParameter)
	if forSet {
		defer context.AfterFunc(d.unclaimed, cancel)()
	}
	conn, server, err := d.connect(ctx, query.Get("port"))
	if err == nil {
		defer server.LongLived()
		defer func() { _ = conn.Close() }() // unless Serve has closed it
	}
	switch {
	case forSet && d.unclaimed.Err() != nil: // last, since the run that has accepted the connection may be the claimant's
		agentapi.RefuseDial(out, agentapi.ClaimedCause, "the unit is claimed, and no longer serves its set")
	case errors.Is(err, errStopping):
		agentapi.RefuseDial(out, agentapi.DrainingCause, err.Error())
	case errors.Is(err, errNotStarted):
		http.Error(out, err.Error(), http.StatusConflict)
	case err != nil:
		http.Error(out, err.Error(), agentapi.StatusRefused)
	default:
		server.Guarded = forSet
		server.Serve(out, r.WithContext(ctx), conn)
	}
}

// connect opens a connection to a port, which delays a planned stop until the server's LongLived is called. A unit is reported as Running
// just before it starts, and may be ready before it listens, so this keeps trying for the first seconds of an attempt.
func (d dials) connect(ctx context.Context, name string) (conn net.Conn, server duplex.DialServer, err error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	began := time.Now()
	for delay := 250 * time.Microsecond; ; delay = min(2*delay, 50*time.Millisecond) {
		since, wanted := began, d.wanted
		err = errNotStarted
		if a := d.running.Load(); a != nil {
			release := a.connections.add()
			if wanted = a.wanted; wanted.Err() == nil && a.ctx.Err() == nil {
				if conn, err = a.connectTo(ctx, name); err == nil {
					return conn, duplex.DialServer{Draining: wanted.Done(), LongLived: release}, nil
				}
				since = a.sockets.since
			}
			release()
		}
		switch {
		case isPlanned(cmp.Or(context.Cause(d.wanted), context.Cause(wanted))):
			return nil, server, errStopping
		case d.wanted.Err() != nil:
			return nil, server, errNotStarted
		case time.Since(since) >= minPatience || !rungroup.Sleep(ctx, delay):
			return nil, server, err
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
