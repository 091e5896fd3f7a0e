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
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/cluster/agents/fleet"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/shares"
	"github.com/keelson-dev/keelson/internal/conn/tunnel"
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
	unavailable := func(why any) error {
		message := fmt.Sprintf("cannot reach %s %s: %v", u.Kind.Name, name, why)
		if subresource == duplex.DialSubresource {
			return dialUnavailable(message)
		}
		return apierrors.NewServiceUnavailable(message)
	}
	lease, err := u.pools.Leases().Get(ctx, agentapi.LeaseNamespace, u.view.LeaseName(name))
	switch {
	case client.IgnoreNotFound(err) != nil:
		return nil, err
	case err != nil || !fleet.Live(lease) || agentapi.Stopped(lease):
		return nil, unavailable("it is not ready")
	}
	address := lease.Annotations[agentapi.AddressAnnotation]
	target := url.URL{
		Scheme: "https", Host: cmp.Or(address, agentapi.ServerName),
		Path: path.Join("/", subresource, unit.GetNamespace(), unit.GetName()), RawQuery: call.Query.Encode(),
	}
	user := authn.User{Name: call.User.Username, Groups: call.User.Groups}
	ctx = shares.WithStream(ctx, user, u.Units.String(), unit.GetNamespace(), unit.GetName())
	if subresource == duplex.DialSubresource && (user.In(agentapi.GatewayGroup) || user.In(authn.GroupMasters)) {
		ctx = shares.AsGateway(ctx)
	}
	req, err := http.NewRequestWithContext(ctx, method, target.String(), bytes.NewReader(call.Body))
	if err != nil {
		return nil, err
	}
	agentapi.SetCall(req.Header, agentapi.Call{User: call.User, Resource: u.Units.String(), UID: unit.GetUID()})
	if call.Input != nil {
		duplex.Request(req.Header)
	}
	id := agentapi.ID{Resource: u.resource, Name: name, Instance: fleet.Holder(lease)}
	resp, err := u.transport(id, address).RoundTrip(req) // follows no redirect
	switch {
	case apierrors.IsTooManyRequests(err):
		return nil, err
	case err != nil && address == "" && u.declared == nil:
		return nil, unavailable(fmt.Sprintf("%v (it is disconnected, or its agent.Config has no Handler)", err))
	case err != nil:
		return nil, unavailable(err)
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

// transport returns a transport for one request, which accepts no other server than the agent. An address is only what
// an agent has claimed.
func (p *pool) transport(want agentapi.ID, address string) *http.Transport {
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
