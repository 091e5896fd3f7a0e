package agents

import (
	"bytes"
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

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// connectTimeout bounds the connection to an agent, and the TLS handshake.
const connectTimeout = 10 * time.Second

// forwarder returns the handler that passes a subresource on to a unit's agent.
func (p *pool) forwarder(subresource string) kind.Handler {
	with := func(method string) func(context.Context, kind.Call) (io.ReadCloser, error) {
		return func(ctx context.Context, call kind.Call) (io.ReadCloser, error) {
			return p.forward(ctx, method, subresource, &call)
		}
	}
	return kind.Handler{Get: with(http.MethodGet), Post: with(http.MethodPost)}
}

func (p *pool) forward(ctx context.Context, method, subresource string, call *kind.Call) (io.ReadCloser, error) {
	unit, name := call.Object, p.agentOf(call.Object)
	if name == "" {
		return nil, apierrors.NewBadRequest(fmt.Sprintf("%s %s is not bound to a %s yet", p.Units.Name, unit.GetName(), p.Kind.Name))
	}
	unavailable := func(why any) error {
		return apierrors.NewServiceUnavailable(fmt.Sprintf("cannot reach %s %s: %v", p.Kind.Name, name, why))
	}
	lease, err := p.pools.leases().Get(ctx, agentapi.LeaseNamespace, p.leaseName(name))
	switch {
	case client.IgnoreNotFound(err) != nil:
		return nil, err
	case err != nil || !live(lease) || agentapi.Stopped(lease):
		return nil, unavailable("it is not ready")
	case lease.Annotations[agentapi.AddressAnnotation] == "":
		return nil, unavailable("its agent.Config has no Handler")
	}
	target := url.URL{
		Scheme: "https", Host: lease.Annotations[agentapi.AddressAnnotation],
		Path: path.Join("/", subresource, unit.GetNamespace(), unit.GetName()), RawQuery: call.Query.Encode(),
	}
	req, err := http.NewRequestWithContext(ctx, method, target.String(), bytes.NewReader(call.Body))
	if err != nil {
		return nil, err
	}
	resp, err := p.transport(agentapi.ID{Resource: p.resource, Name: name, Instance: holder(lease)}).RoundTrip(req) // follows no redirect
	if err != nil {
		return nil, unavailable(err)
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
		Status: metav1.StatusFailure, Code: int32(code),
		Message: fmt.Sprintf("%s %s responded %s: %s", p.Kind.Name, name, resp.Status, bytes.TrimSpace(text)),
	}}
}

// transport returns a transport for one request, which accepts no other server than the agent. An address is only what
// an agent has claimed.
func (p *pool) transport(want agentapi.ID) *http.Transport {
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
	dial := p.Dial
	if dial == nil {
		dial = (&net.Dialer{Timeout: connectTimeout}).DialContext
	}
	return &http.Transport{DialContext: dial, TLSClientConfig: cfg, TLSHandshakeTimeout: connectTimeout, DisableKeepAlives: true}
}
