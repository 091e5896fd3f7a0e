package tunnel

import (
	"context"
	"maps"
	"net/http"
	"net/url"
	"time"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	// ownHeadStart is how long the first streams to an agent wait for a tunnel to this member, before another member relays them.
	ownHeadStart = 750 * time.Millisecond

	// An agent that does not follow an invitation, as behind a load balancer, gets the next after a pause that doubles.
	minInvitationPause = 5 * time.Second
	maxInvitationPause = 5 * time.Minute
)

// invitation is this member's request for a tunnel of its own. It exists until one arrives.
type invitation struct {
	pending context.Context // streams wait until it is canceled
	settle  context.CancelFunc

	// Guarded by Hub.mu.
	pause time.Duration
	next  time.Time
}

// invite asks an agent for a tunnel to this member, unless it has one, and waits briefly the first time.
func (h *Hub) invite(ctx context.Context, key string) {
	h.mu.Lock()
	if h.tunnels.works(key) || h.tunnels.crowded() {
		h.mu.Unlock()
		return
	}
	inv := h.invitations[key]
	if inv == nil {
		inv = &invitation{pause: minInvitationPause}
		inv.pending, inv.settle = context.WithTimeout(h.running, ownHeadStart)
		h.invitations[key] = inv
		rungroup.Notify(h.used)
	}
	if now := time.Now(); !now.Before(inv.next) {
		inv.next, inv.pause = now.Add(inv.pause), min(2*inv.pause, maxInvitationPause)
		go h.sendInvitation(key)
	}
	h.mu.Unlock()
	select {
	case <-inv.pending.Done():
	case <-ctx.Done():
	}
}

// sendInvitation passes an invitation to the members that are connected with the agent. If none is, the next stream tries again.
func (h *Hub) sendInvitation(key string) {
	self := h.members.Self()
	if h.inviteOverStandby(key, self) {
		return
	}
	ctx, cancel := context.WithTimeout(h.running, ownHeadStart)
	defer cancel()
	codes := h.askOthers(ctx, url.Values{"invite": {key}, "member": {self}})
	if codes[http.StatusAccepted] == 0 && ctx.Err() == nil {
		h.endInvitation(key)
	}
}

// inviteOverTunnel reaches an agent whose Standby is moving, as after a restart of its member.
func (h *Hub) inviteOverTunnel(ctx context.Context, key, member string) bool {
	t := h.tunnels.acquire(key)
	if t == nil {
		return false
	}
	defer h.tunnels.release(t)
	return !t.offer.sole() && ask(ctx, t.client, "tunnel", url.Values{"notice": {notice{Member: member}.String()}}) == http.StatusOK
}

func (h *Hub) inviteOverStandby(key, member string) bool {
	h.mu.Lock()
	s := h.standbys[key]
	h.mu.Unlock()
	return s != nil && s.notify(notice{Member: member})
}

func (h *Hub) endInvitation(key string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if inv := h.invitations[key]; inv != nil {
		inv.settle()
		delete(h.invitations, key)
	}
}

// forgetInvitations removes the invitations of agents that have had no streams for a long time.
func (h *Hub) forgetInvitations() {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.invitations, func(_ string, inv *invitation) bool { return time.Since(inv.next) > time.Hour })
}
