package tunnel

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/internal/conn/streamlimit"
	"github.com/keelson-dev/keelson/internal/host/hostnet"
)

const (
	dialTimeout    = 10 * time.Second
	localHeadStart = 250 * time.Millisecond // of this member's tunnel over those of the others
	routeHeadStart = time.Second            // of tunnels over Route.Direct, or the reverse

	// The search is repeated for longer than a machine waits between attempts to open its tunnel.
	searchInterval = 500 * time.Millisecond
	searchDuration = 5 * time.Second
)

var errNoTunnel = errors.New("it has no working tunnel")

// Route describes the ways to a machine.
type Route struct {
	Key          string          // as in Owner
	Direct       hostnet.Attempt // dials its address; nil if it has none
	PreferDirect bool
	ExpectTunnel bool // keep searching after Direct has failed, in case the machine is reconnecting
	HasOpener    bool // the machine can open a tunnel to this member, in addition to others

	// Pooled means that the client keeps the connection for later requests. So that those requests do not hang, it is closed within seconds
	// if a member that relays it is silent.
	Pooled bool
}

// Dial opens a connection to a machine, through its tunnel on any member or directly. The caller must authenticate the other end.
// The connection counts against the streamlimit.Claim of ctx until it is closed. Beyond a limit, the error is a 429.
func (h *Hub) Dial(ctx context.Context, route Route) (net.Conn, error) {
	t := ticket{ID: rand.Text(), Claim: streamlimit.ClaimOf(ctx)}
	release, err := h.streams.Take(route.Key, t.ID, t.Claim)
	if err != nil {
		return nil, err
	}
	for !h.intake.Admit(ctx) { // at the end of the queue again, or an overload would admit only dials that are about to time out
		if ctx.Err() != nil {
			release()
			return nil, ctx.Err()
		}
	}
	ctx, reject := context.WithCancelCause(ctx)
	defer reject(nil)
	conn, err := h.race(ctx, route, h.search(route, t, reject))
	if err == nil {
		return &cancelConn{conn, release}, nil
	}
	release()
	if cause := context.Cause(ctx); apierrors.IsTooManyRequests(cause) {
		return nil, cause
	}
	return nil, err
}

// race returns the first connection that the search for a tunnel, or the direct route, opens.
func (h *Hub) race(ctx context.Context, route Route, search hostnet.Attempt) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	defer context.AfterFunc(h.running, cancel)()
	var directErr error
	direct := func(ctx context.Context) (conn net.Conn, _ error) {
		conn, directErr = route.Direct(ctx)
		return conn, directErr
	}
	first := search
	switch {
	case route.Direct == nil:
	case route.PreferDirect:
		first = hostnet.Race(routeHeadStart, direct, search)
	default:
		first = hostnet.Race(routeHeadStart, search, direct)
	}
	atOnce := func(ctx context.Context) (net.Conn, error) {
		if !route.ExpectTunnel {
			defer cancel()
		}
		return first(ctx)
	}
	repeated := func(ctx context.Context) (net.Conn, error) { // few dials take so long, and the others need none of these goroutines
		var attempts []hostnet.Attempt
		for delay := time.Duration(0); delay < searchDuration; delay += searchInterval { // concurrently, since a silent member stalls each
			attempts = append(attempts, hostnet.After(delay, search))
		}
		return hostnet.Race(0, attempts...)(ctx)
	}
	conn, err := hostnet.Race(0, atOnce, hostnet.After(searchInterval, repeated))(ctx)
	switch {
	case err == nil:
		return conn, nil
	case directErr != nil:
		return nil, fmt.Errorf("%w, and its address is unreachable: %w", errNoTunnel, directErr)
	}
	return nil, errNoTunnel
}

// search tries this member's tunnel, and then all other members at once. It calls reject if any of them reports a limit.
func (h *Hub) search(route Route, stream ticket, reject func(error)) hostnet.Attempt {
	began, members, relays := time.Now(), h.members.Others(), h.relays
	if route.Pooled {
		relays = h.pooledRelays
	}
	checked := func(conn net.Conn, err error) (net.Conn, error) {
		if apierrors.IsTooManyRequests(err) {
			reject(err)
		}
		return conn, err
	}
	var sent pending
	return func(ctx context.Context) (net.Conn, error) {
		if sent.alive() {
			return nil, errNoTunnel
		}
		t := stream
		t.Early = time.Since(began) < lateAfter
		local := func(ctx context.Context) (net.Conn, error) { return checked(h.dialLocal(ctx, route.Key, t, &sent)) }
		if len(members) == 0 {
			return local(ctx)
		}
		var others []hostnet.Attempt
		for _, name := range members {
			others = append(others, func(ctx context.Context) (net.Conn, error) {
				sent.awaitSilence(ctx) // also because a relayed stream would depend on another member for its whole lifetime
				if ctx.Err() != nil || !sent.beginRelay(name) {
					return nil, errNoTunnel
				}
				defer sent.endRelay(name)
				return checked(openStream(ctx, windowClient{next: relays}, hostOf(name), route.Key, t.header()))
			})
		}
		if route.HasOpener {
			h.invite(ctx, route.Key)
		}
		return hostnet.Race(localHeadStart, local, hostnet.Race(0, others...))(ctx)
	}
}

func (h *Hub) dialLocal(ctx context.Context, key string, stream ticket, sent *pending) (net.Conn, error) {
	h.demand(ctx, key, !stream.Early)
	t := h.tunnels.acquire(key)
	if t == nil {
		return nil, errNoTunnel
	}
	if sent.own.Swap(t) == t { // a second stream would get no response sooner
		h.tunnels.release(t)
		return nil, errNoTunnel
	}
	defer sent.own.CompareAndSwap(t, nil)
	releaseShare, err := h.streams.Take(key, stream.ID, stream.Claim)
	if err != nil {
		h.tunnels.release(t)
		return nil, err
	}
	release := sync.OnceFunc(func() {
		releaseShare()
		h.tunnels.release(t)
	})
	t.await()
	conn, err := openStream(ctx, windowClient{t.client, t.conn}, "tunnel", "", stream.header())
	if err != nil {
		release()
		return nil, err
	}
	return &cancelConn{conn, release}, nil
}
