package https

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/conn/dialog"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/tracing"
)

// call sends a request to a kind.Handler, and returns the response body unread.
func (c *Client) call(ctx context.Context, req *client.Request) (*client.Response, error) {
	m := &message{method: http.MethodGet, url: c.url(req), header: http.Header{"Accept": {mediaJSON + ", */*"}}, detached: true}
	switch {
	case req.Name == "" || req.Subresource == "" || req.Verb != client.Get && req.Verb != client.Create:
		return nil, fmt.Errorf("https: %s %s: a request with a Call must be a get or a create, with a name and a subresource", req.Verb, req.Kind)
	case req.Call.Input != nil && (req.Verb != client.Create || len(req.Call.Body) > 0):
		return nil, fmt.Errorf("https: %s %s: a Call with an Input must be a create without a Body", req.Verb, req.Kind)
	case req.Verb == client.Create:
		m.method, m.body = http.MethodPost, req.Call.Body
	}
	m.url.RawQuery = req.Call.Query.Encode()
	if req.DryRun {
		q := m.url.Query()
		q.Set("dryRun", metav1.DryRunAll)
		m.url.RawQuery = q.Encode()
	}
	if input, ok := req.Call.Input.(*dialog.Input); ok {
		m.dialog, m.detached = input, false
	} else if req.Call.Input != nil {
		return c.upgrade(ctx, m.url, req.Call.Input)
	}
	resp, err := c.send(ctx, m) //nolint:bodyclose // the caller closes it
	if err != nil {
		return nil, err
	}
	return &client.Response{Body: resp.Body, Warnings: warnings(resp)}, nil
}

// upgrade sends a request to kind.Handler.Upgrade, on a connection of its own. It is never sent twice.
func (c *Client) upgrade(ctx context.Context, u *url.URL, input io.Reader) (*client.Response, error) {
	waiting, stopWaiting := context.WithCancelCause(ctx)
	defer stopWaiting(nil)
	var overtaker atomic.Value
	onDialed := func(d dialed) {
		if d.overtook {
			overtaker.Store(d.address)
		}
		c.monitor(waiting, d.address, func(cause error) {
			stopWaiting(cause)
			_ = d.conn.Close() // RoundTrip fails either way
		})
	}
	req, err := http.NewRequestWithContext(context.WithValue(ctx, onDialedKey{}, onDialed), http.MethodPost, u.String(), nil)
	if err != nil {
		return nil, fmt.Errorf("https: %w", err)
	}
	duplex.Request(req.Header)
	c.identify(req.Header)
	tracing.Inject(ctx, req.Header)
	if f, ok := client.FenceOf(ctx); ok {
		req.Header.Set(client.FenceHeader, f.String())
	}
	at, _ := c.servers.current()
	resp, err := c.stream.Transport.RoundTrip(req) //nolint:bodyclose // the caller closes it
	if err != nil {
		return nil, fmt.Errorf("https: %w", cmp.Or(context.Cause(waiting), err))
	}
	if resp.StatusCode >= http.StatusMultipleChoices {
		defer drain(resp.Body)
		err := failure(resp)
		switch address := overtaker.Load(); {
		case resp.StatusCode != http.StatusServiceUnavailable:
		case address != nil:
			c.servers.failedAt.Store(address, time.Now())
		default:
			c.servers.leave(at, err)
		}
		return nil, err
	}
	body, err := duplex.Open(ctx, resp, input)
	if err != nil {
		return nil, fmt.Errorf("https: the control plane is too old, or a proxy does not pass upgrades on: %w", err)
	}
	return &client.Response{Body: body, Warnings: warnings(resp)}, nil
}
