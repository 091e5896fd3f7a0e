package tunnel

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/internal/conn/streamlimit"
	"github.com/keelson-dev/keelson/internal/hostnet"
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
}

// Dial opens a connection to a machine, through its tunnel on any member or directly. The caller must authenticate the other end.
// The connection counts against the streamlimit.Claim of ctx until it is closed. Beyond a limit, the error is a 429.
func (h *Hub) Dial(ctx context.Context, route Route) (net.Conn, error) {
	t := ticket{ID: rand.Text(), Claim: streamlimit.ClaimOf(ctx)}
	release, err := h.streams.Take(route.Key, t.ID, t.Claim)
	if err != nil {
		return nil, err
	}
	ctx, reject := context.WithCancelCause(ctx)
	defer reject(nil)
	conn, err := h.race(ctx, route, h.search(route.Key, t, reject))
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
	attempts := []hostnet.Attempt{func(ctx context.Context) (net.Conn, error) {
		if !route.ExpectTunnel {
			defer cancel()
		}
		return first(ctx)
	}}
	for delay := searchInterval; delay <= searchDuration; delay += searchInterval { // side by side, since a silent member stalls each
		attempts = append(attempts, hostnet.After(delay, search))
	}
	conn, err := hostnet.Race(0, attempts...)(ctx)
	switch {
	case err == nil:
		return conn, nil
	case directErr != nil:
		return nil, fmt.Errorf("%w, and its address is unreachable: %w", errNoTunnel, directErr)
	}
	return nil, errNoTunnel
}

// search tries this member's tunnel, and then all other members at once. It calls reject if one of them reports a limit.
func (h *Hub) search(key string, t ticket, reject func(error)) hostnet.Attempt {
	local := func(ctx context.Context) (net.Conn, error) { return h.dialLocal(ctx, key, t) }
	var others []hostnet.Attempt
	for _, name := range h.members.Others() {
		host := hex.EncodeToString([]byte(name)) // a member's name need not be a host name
		others = append(others, func(ctx context.Context) (net.Conn, error) {
			conn, err := openStream(ctx, h.relays, host, key, t.header())
			if apierrors.IsTooManyRequests(err) {
				reject(err)
			}
			return conn, err
		})
	}
	if len(others) == 0 {
		return local
	}
	return hostnet.Race(localHeadStart, local, hostnet.Race(0, others...))
}

func (h *Hub) dialLocal(ctx context.Context, key string, stream ticket) (net.Conn, error) {
	h.demand(ctx, key)
	t := h.acquire(key)
	if t == nil {
		return nil, errNoTunnel
	}
	releaseShare, err := h.streams.Take(key, stream.ID, stream.Claim)
	if err != nil {
		h.release(t)
		return nil, err
	}
	release := sync.OnceFunc(func() {
		releaseShare()
		h.release(t)
	})
	conn, err := openStream(ctx, t.client, "tunnel", "", http.Header{})
	if err != nil {
		release()
		return nil, errNoTunnel
	}
	return &cancelConn{conn, release}, nil
}

func (h *Hub) dialMember(_ context.Context, _, address string) (net.Conn, error) {
	host, _, _ := strings.Cut(address, ":")
	name, err := hex.DecodeString(host)
	if err != nil {
		return nil, err
	}
	return h.members.Dial(h.running, string(name))
}

// relay connects another member's stream with a tunnel of this one. It never asks a third member.
func (h *Hub) relay(w http.ResponseWriter, r *http.Request) {
	conn, err := h.dialLocal(r.Context(), strings.TrimPrefix(r.URL.Path, "/"), ticketOf(r.Header))
	if apierrors.IsTooManyRequests(err) {
		http.Error(w, err.Error(), http.StatusTooManyRequests)
		return
	}
	if err != nil {
		w.WriteHeader(http.StatusNotFound)
		return
	}
	_ = acceptStream(w) // if it fails, the request is canceled
	relayStream(w, r, r.Body, conn)
}
