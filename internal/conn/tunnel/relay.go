package tunnel

import (
	"context"
	"encoding/hex"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

func (h *Hub) newRelays() *http.Transport {
	t := newTransport(h.dialMember)
	t.MaxConnsPerHost = 1 // or each stream would dial until the first handshake has ended
	return t
}

// newPooledRelays returns the transport for Route.Pooled. Unlike the uplinks of machines, the links between members are fast.
func (h *Hub) newPooledRelays() *http.Transport {
	t := h.newRelays()
	t.HTTP2.SendPingTimeout, t.HTTP2.PingTimeout, t.IdleConnTimeout = time.Second, 3*time.Second, idleTimeout
	return t
}

// hostOf encodes a member's name, which need not be a host name.
func hostOf(member string) string { return hex.EncodeToString([]byte(member)) }

func (h *Hub) dialMember(_ context.Context, _, address string) (net.Conn, error) {
	host, _, _ := strings.Cut(address, ":")
	name, err := hex.DecodeString(host)
	if err != nil {
		return nil, err
	}
	conn, err := h.members.Dial(h.running, string(name))
	if err != nil {
		return nil, err
	}
	return h.windows.client(conn), nil
}

// askOthers sends a query to all other members, and counts their responses by status code. A member that does not know the query responds
// with 404.
func (h *Hub) askOthers(ctx context.Context, query url.Values) map[int]int {
	others, codes := h.members.Others(), make(chan int)
	for _, name := range others {
		go func() { codes <- ask(ctx, h.pooledRelays, hostOf(name), query) }()
	}
	counts := map[int]int{}
	for range others {
		counts[<-codes]++
	}
	return counts
}

// AskMember sends a GET to another member's Members.Serve. target is a path other than /, with any query.
func (h *Hub) AskMember(ctx context.Context, name, target string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+hostOf(name)+target, nil)
	if err != nil {
		return nil, err
	}
	return h.pooledRelays.RoundTrip(req)
}

// serveMember serves a request of another member.
func (h *Hub) serveMember(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	switch key, member := query.Get("invite"), query.Get("member"); {
	case r.Method == http.MethodPost:
		h.relay(w, r)
	case r.URL.Path != "/" && h.members.Serve != nil:
		h.members.Serve(w, r)
	case h.inviteOverStandby(key, member) || h.inviteOverTunnel(r.Context(), key, member):
		w.WriteHeader(http.StatusAccepted)
	default:
		w.WriteHeader(http.StatusNotFound)
	}
}

// relay connects another member's stream with a tunnel of this one. It never asks a third member.
func (h *Hub) relay(w http.ResponseWriter, r *http.Request) {
	conn, err := h.dialLocal(r.Context(), strings.TrimPrefix(r.URL.Path, "/"), ticketOf(r.Header), new(pending))
	if apierrors.IsTooManyRequests(err) {
		rejectStream(w, err)
		return
	}
	if err != nil {
		w.WriteHeader(http.StatusNotFound)
		return
	}
	_ = acceptStream(w) // if it fails, the request is canceled
	relayStream(w, r, r.Body, conn)
}
