package tunnel

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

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
func (h *Hub) Dial(ctx context.Context, route Route) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	defer context.AfterFunc(h.running, cancel)()
	var directErr error
	direct := func(ctx context.Context) (conn net.Conn, _ error) {
		conn, directErr = route.Direct(ctx)
		return conn, directErr
	}
	search := h.search(route.Key)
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

// search tries this member's tunnel, and then all other members at once.
func (h *Hub) search(key string) hostnet.Attempt {
	local := func(ctx context.Context) (net.Conn, error) { return h.dialLocal(ctx, key) }
	var others []hostnet.Attempt
	for _, name := range h.members.Others() {
		host := hex.EncodeToString([]byte(name)) // a member's name need not be a host name
		others = append(others, func(ctx context.Context) (net.Conn, error) { return openStream(ctx, h.relays, host, key) })
	}
	if len(others) == 0 {
		return local
	}
	return hostnet.Race(localHeadStart, local, hostnet.Race(0, others...))
}

func (h *Hub) dialLocal(ctx context.Context, key string) (net.Conn, error) {
	h.demand(ctx, key)
	t := h.acquire(key)
	if t == nil {
		return nil, errNoTunnel
	}
	conn, err := openStream(ctx, t.client, "tunnel", "")
	if err != nil {
		h.release(t)
		return nil, err
	}
	return &cancelConn{conn, sync.OnceFunc(func() { h.release(t) })}, nil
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
	conn, err := h.dialLocal(r.Context(), strings.TrimPrefix(r.URL.Path, "/"))
	if err != nil {
		w.WriteHeader(http.StatusNotFound)
		return
	}
	_ = acceptStream(w) // if it fails, the request is canceled
	relayStream(w, r, r.Body, conn)
}
