package agents

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"path"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/shares"
	"github.com/keelson-dev/keelson/internal/conn/tunnel"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
)

const handshakeTimeout = 10 * time.Second

// TunnelOwner describes a user as the owner of a tunnel, if the user is an agent.
func (p *Pools) TunnelOwner(user authn.User) (tunnel.Owner, bool) {
	id, ok := agentapi.Parse(user.Name, user.Groups)
	replaced := func(ctx context.Context) bool {
		current, err := p.holdsName(ctx, id)
		return err == nil && !current
	}
	return tunnel.Owner{Key: tunnelKey(id), Replaced: replaced, OnDemand: true}, ok && p.of(id.Resource) != nil
}

// tunnelKey includes the instance, so that a replaced agent can neither receive nor displace its successor's requests.
func tunnelKey(id agentapi.ID) string { return id.User() + "/" + id.Instance }

// forwarder returns the handler that passes a subresource on to a unit's agent.
func (u *unitKind) forwarder(subresource string) kind.Handler {
	with := func(method string) func(context.Context, kind.Call) (io.ReadCloser, error) {
		return func(ctx context.Context, call kind.Call) (io.ReadCloser, error) {
			return u.forward(ctx, method, subresource, &call)
		}
	}
	handler := kind.Handler{Get: with(http.MethodGet), Post: with(http.MethodPost)}
	if subresource == "exec" {
		handler.Upgrade = handler.Post
	}
	return handler
}

func (u *unitKind) forward(ctx context.Context, method, subresource string, call *kind.Call) (io.ReadCloser, error) {
	unit, name := call.Object, u.agentOf(call.Object)
	if name == "" {
		return nil, apierrors.NewBadRequest(u.whyUnbound(unit))
	}
	user := authn.User{Name: call.User.Username, Groups: call.User.Groups}
	f := &forwarding{
		kind: u, method: method, subresource: subresource, call: call,
		gateway: subresource == duplex.DialSubresource && shares.IsGateway(user), stale: u.pools.quorum().Err() != nil,
	}
	if err := f.findAgent(ctx, name); err != nil {
		return nil, err
	}
	ctx = shares.WithStream(ctx, user, u.Units.String(), unit.GetNamespace(), unit.GetName())
	if f.gateway {
		ctx = shares.AsGateway(ctx)
	}
	if f.stale {
		if why := f.whyNotStale(ctx, u.pools.streams.outageAge()); why != "" {
			return nil, u.pools.noQuorum(why)
		}
	}
	stream := &openStream{to: f.to, whyNot: func(outage time.Duration) string { return f.whyNotStale(ctx, outage) }}
	open := u.pools.streams.add(ctx, stream)
	body, err := f.send(open)
	if err != nil {
		stream.end(err)
		return nil, context.Cause(open)
	}
	return causedBody{body, open}, nil
}

// forwarding is one request on its way to an agent.
type forwarding struct {
	kind                *unitKind
	method, subresource string
	call                *kind.Call
	gateway             bool // the request is a gateway's dial
	stale               bool // this member has no quorum
	to                  endpoint
}

// endpoint is an agent as its Lease describes it.
type endpoint struct {
	pool    *pool
	id      agentapi.ID
	address string // may be empty
}

// findAgent sets f.to. It needs the store only if the cache has no ready agent.
func (f *forwarding) findAgent(ctx context.Context, name string) error {
	p := f.kind.pool
	f.to = endpoint{pool: p, id: agentapi.ID{Resource: p.resource, Name: name}}
	ready, err := fleet.Confirmed(func(opts ...client.Option) (bool, error) {
		if f.stale {
			opts = []client.Option{client.Cached()}
		}
		lease, err := p.pools.Leases().Get(ctx, agentapi.LeaseNamespace, p.view.LeaseName(name), opts...)
		if err != nil || !fleet.Live(lease) || agentapi.Stopped(lease) {
			return false, client.IgnoreNotFound(err)
		}
		f.to.id.Instance, f.to.address = fleet.Holder(lease), lease.Annotations[agentapi.AddressAnnotation]
		return true, nil
	})
	if err == nil && !ready {
		return f.unavailable("it is not ready")
	}
	return err
}

// whyNotStale returns why the request is not served after some time without a quorum, or "" if it is.
func (f *forwarding) whyNotStale(ctx context.Context, outage time.Duration) string {
	switch {
	case !f.gateway || f.kind.declared == nil:
		return "serves only the dials of gateways, whose users are in the group " + agentapi.GatewayGroup
	}
	return f.kind.declared.whyNotStale(ctx, f.call, outage)
}

func (f *forwarding) unavailable(why any) error {
	message := fmt.Sprintf("cannot reach %s %s: %v", f.kind.Kind.Name, f.to.id.Name, why)
	if f.subresource == duplex.DialSubresource {
		return dialUnavailable(message)
	}
	return apierrors.NewServiceUnavailable(message)
}

func (f *forwarding) send(ctx context.Context) (io.ReadCloser, error) {
	u, call, unit, name := f.kind, f.call, f.call.Object, f.to.id.Name
	target := url.URL{
		Scheme: "https", Host: cmp.Or(f.to.address, agentapi.ServerName),
		Path: path.Join("/", f.subresource, unit.GetNamespace(), unit.GetName()), RawQuery: call.Query.Encode(),
	}
	req, err := http.NewRequestWithContext(ctx, f.method, target.String(), bytes.NewReader(call.Body))
	if err != nil {
		return nil, err
	}
	agentapi.SetCall(req.Header, agentapi.Call{User: call.User, Resource: u.Units.String(), UID: unit.GetUID()})
	if call.Input != nil {
		duplex.Request(req.Header)
	}
	if f.stale {
		req.Header.Set(agentapi.StaleHeader, "true")
	}
	transport := f.to.transport(f.gateway)
	defer transport.CloseIdleConnections() // or the search and the handshake of a canceled request would continue
	resp, err := transport.RoundTrip(req)  // follows no redirect
	switch {
	case apierrors.IsTooManyRequests(err):
		return nil, err
	case err != nil && f.to.address == "" && u.declared == nil:
		return nil, f.unavailable(fmt.Sprintf("%v (it is disconnected, or its agent.Config has no Handler)", err))
	case err != nil:
		return nil, f.unavailable(err)
	case f.stale && resp.StatusCode == agentapi.StatusHasQuorum:
		_ = resp.Body.Close()
		return nil, f.to.hasQuorumError()
	case call.Input != nil && resp.StatusCode < http.StatusMultipleChoices:
		output, err := duplex.Open(ctx, resp, call.Input)
		if err != nil {
			return nil, apierrors.NewBadRequest(fmt.Sprintf("%s %s does not serve exec with agent.ExecHandler: %v", u.Kind.Name, name, err))
		}
		return output, nil
	}
	if resp.StatusCode >= http.StatusOK && resp.StatusCode < http.StatusMultipleChoices {
		return resp.Body, nil
	}
	defer func() { _ = resp.Body.Close() }()
	text, _ := io.ReadAll(io.LimitReader(resp.Body, 1024)) // the status is enough
	code := resp.StatusCode
	if code < http.StatusBadRequest || code == http.StatusUnauthorized || code > 599 { // a client would take these to be about itself
		code = http.StatusBadGateway
	}
	return nil, &apierrors.StatusError{ErrStatus: metav1.Status{
		Status: metav1.StatusFailure, Code: int32(code), Details: agentapi.RefusalDetails(resp.Header),
		Message: fmt.Sprintf("%s %s responded %s: %s", u.Kind.Name, name, resp.Status, bytes.TrimSpace(text)),
	}}
}

// transport returns a transport for one request, which accepts no server other than the agent. An address is only what an agent has
// claimed. pooled is tunnel.Route.Pooled.
func (e endpoint) transport(pooled bool) *http.Transport {
	p, want, address := e.pool, e.id, e.address
	cfg := p.pools.tls.Clone()
	cfg.ServerName = agentapi.ServerName
	cfg.VerifyConnection = func(s tls.ConnectionState) error {
		if err := p.pools.tls.VerifyConnection(s); err != nil {
			return err
		}
		subject := s.PeerCertificates[0].Subject
		if got, _ := agentapi.Parse(subject.CommonName, subject.Organization); got != want {
			return fmt.Errorf("its address leads to another agent, %s", subject.CommonName)
		}
		return nil
	}
	route := tunnel.Route{Key: tunnelKey(want), PreferDirect: p.Dial != nil, ExpectTunnel: true}
	route.HasOpener, route.Pooled = true, pooled
	if address != "" {
		dial := p.Dial
		if dial == nil {
			dial = new(net.Dialer).DialContext
		}
		route.Direct = func(ctx context.Context) (net.Conn, error) { return dial(ctx, "tcp", address) }
	}
	return &http.Transport{
		DialContext:     func(ctx context.Context, _, _ string) (net.Conn, error) { return p.pools.tunnels.Dial(ctx, route) },
		TLSClientConfig: cfg, TLSHandshakeTimeout: handshakeTimeout, DisableKeepAlives: true,
	}
}
