package https

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/conn/dialog"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
)

// call sends a request to a kind.Handler, and returns the response body unread.
func (c *Client) call(ctx context.Context, req *client.Request) (*client.Response, error) {
	m := &message{method: http.MethodGet, url: c.url(req), header: http.Header{"Accept": {mediaJSON + ", */*"}}, detached: true}
	getOrCreate := req.Verb == client.Get || req.Verb == client.Create
	switch {
	case req.Name == "" || req.Subresource == "" || !getOrCreate:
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
	credentials := http.Header{}
	if token := private.Of(req).Token; token != "" {
		credentials.Set("Authorization", "Bearer "+token)
	}
	maps.Copy(m.header, credentials)
	if input, ok := req.Call.Input.(*dialog.Input); ok {
		m.dialog, m.detached = input, false
	} else if req.Call.Input != nil {
		return c.upgrade(ctx, m.url, credentials, req.Call.Input)
	}
	resp, err := c.send(ctx, m) //nolint:bodyclose // the caller closes it
	if err != nil {
		return nil, err
	}
	return &client.Response{Body: resp.Body, Warnings: warnings(resp)}, nil
}

// upgrade sends a request to kind.Handler.Upgrade, on a connection of its own. It is never sent twice.
func (c *Client) upgrade(ctx context.Context, u *url.URL, header http.Header, input io.Reader) (*client.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, u.String(), nil)
	if err != nil {
		return nil, fmt.Errorf("https: %w", err)
	}
	req.Header = header
	duplex.Request(req.Header)
	c.identify(req.Header)
	tracing.Inject(ctx, req.Header)
	if f, ok := client.FenceOf(ctx); ok {
		req.Header.Set(wellknown.FenceHeader, f.String())
	}
	at, _ := c.servers.current()
	var overtaker atomic.Value
	resp, err := c.roundTripUpgrade(req, &overtaker) //nolint:bodyclose // the caller closes it
	if err != nil {
		return nil, fmt.Errorf("https: %w", err)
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

// roundTripUpgrade waits for the response to an upgrade, unless its server falls silent. If another server has overtaken the dial, overtaker
// gets its address. The stream of an urgent request also ends if its server falls silent later.
func (c *Client) roundTripUpgrade(req *http.Request, overtaker *atomic.Value) (*http.Response, error) {
	waiting, stopWaiting := context.WithCancel(req.Context())
	defer stopWaiting()
	var outcome sync.Once // the response or the silence, whichever is first
	var silence error
	var used atomic.Pointer[dialed]
	onDialed := func(d dialed) {
		used.Store(&d)
		if d.overtook {
			overtaker.Store(d.address)
		}
		c.monitor(waiting, d.address, func(cause error) {
			outcome.Do(func() { silence = errors.Join(cause, ignoreClosed(d.conn.Close())) })
		})
	}
	resp, err := c.stream.Transport.RoundTrip(req.WithContext(context.WithValue(req.Context(), onDialedKey{}, onDialed)))
	outcome.Do(func() {})
	if silence == nil {
		if d := used.Load(); d != nil && err == nil && resp.StatusCode == http.StatusSwitchingProtocols {
			c.monitor(req.Context(), d.address, func(error) { _ = d.conn.Close() }) // its reader gets an error in any case
		}
		return resp, err
	}
	if err == nil {
		_ = resp.Body.Close() // its connection is closed already
	}
	return nil, silence
}
