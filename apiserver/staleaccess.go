package apiserver

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
	"github.com/keelson-dev/keelson/internal/host/hostnet"
	"github.com/keelson-dev/keelson/internal/private"
)

const defaultStaleLimit = 40 * time.Second

// staleLimits specify how long a member without a quorum serves cached reads and open streams over HTTP. It authorizes them by its last
// state, which lacks any later revocation. A negative duration means that it does not serve them.
type staleLimits struct {
	Users    time.Duration // 0 means defaultStaleLimit
	Gateways time.Duration // 0 means no limit

	// Routed are the resources that a gateway reads and dials. For these, an administrator counts as a gateway, since a gateway may have
	// such credentials. It is empty if there are no units to route to.
	Routed []schema.GroupResource
}

// staleAccess enforces staleLimits. Its periods outlast the outages that are shorter than their limits.
type staleAccess struct {
	users, gateways period
}

// expire begins the countdown of an outage, and returns the function to call when the quorum is back.
func (a *staleAccess) expire(limits staleLimits, member string) (renew func()) {
	limit := cmp.Or(limits.Users, defaultStaleLimit)
	why := fmt.Sprintf("it may have missed revocations, so it serves only gateways after %s", max(limit, 0))
	renewUsers := a.users.endAfter(limit-quorumTimeout, noQuorum(member, why)) // the outage began with the probe that has failed
	if limits.Gateways == 0 {
		return renewUsers
	}
	why = fmt.Sprintf("it may have missed revocations, and Agents.ServeWithoutQuorum (%s) is over", max(limits.Gateways, 0))
	renewGateways := a.gateways.endAfter(limits.Gateways, noQuorum(member, why))
	return func() {
		renewUsers()
		renewGateways()
	}
}

// requestExpiry returns the context that is canceled when the sender of an HTTP request is no longer served without a quorum.
func (s *Server) requestExpiry(r *http.Request, sender authn.User, resource schema.GroupResource, subresource string) context.Context {
	readsOrDials := subresource == "" || subresource == duplex.DialSubresource
	routed := readsOrDials && slices.Contains(private.Of(&s.cfg).StaleLimits.Routed, resource)
	asGateway := sender.In(wellknown.GatewayGroup) || (routed && sender.In(authn.GroupMasters)) || s.inProcess(r)
	if asGateway {
		return s.stale.gateways.current()
	}
	return s.stale.users.current()
}

// inProcess reports whether a request has come through HandlerFor, and not on behalf of a client on a socket.
func (s *Server) inProcess(r *http.Request) bool {
	return !hostnet.FromSocket(r) && s.hasTrustedUser(r)
}

// routesExpired returns a 503 status once the application's own servers must not accept users by this member's last state. They keep the
// traffic to units flowing, so they have the limit of gateways if there are any units.
func (s *Server) routesExpired() error {
	if len(private.Of(&s.cfg).StaleLimits.Routed) > 0 {
		return s.stale.gateways.err()
	}
	return s.stale.users.err()
}
