package https

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/conn/dialog"
	"github.com/keelson-dev/keelson/internal/conn/urgent"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
	"github.com/keelson-dev/keelson/internal/private"
	"github.com/keelson-dev/keelson/internal/telemetry/origin"
	"github.com/keelson-dev/keelson/internal/telemetry/tracing"
)

// writeGrace is how long a write in flight may still take at a server that the client has left. Canceling it makes its outcome unknown.
const writeGrace = 5 * time.Second

// message is a request ready to be sent, as often as needed.
type message struct {
	method string
	url    *url.URL
	header http.Header
	body   []byte
	dialog *dialog.Input // replaces body; may be nil
	// detached means that the response outlives a move to another server, as a container's log does.
	detached bool
}

// repeatable reports whether the request may be sent again although a server may have received it.
func (m *message) repeatable() bool { return m.method == http.MethodGet || m.dialog != nil }

// send sends a request and returns a successful response. If a server fails, the client moves to the next one, and resends the request
// there if it is a read or was never sent. Reads are also resent after 429.
func (c *Client) send(ctx context.Context, m *message) (*http.Response, error) {
	var failures []error // one for each server that was tried
	for throttled := 0; ; {
		if err := ctx.Err(); err != nil {
			return nil, fmt.Errorf("https: %w", err)
		}
		sender, err := c.connected()
		if err != nil {
			return nil, err
		}
		at, of := c.servers.current()
		resp, err := c.sendTo(ctx, sender, at, m)
		if err == nil && resp.StatusCode < 300 {
			return resp, nil
		}
		if errors.Is(err, errConnected) {
			continue
		}
		silent := err != nil
		if !silent {
			err = failure(resp)
			drain(resp.Body)
		}
		if silent || resp.StatusCode == http.StatusServiceUnavailable {
			if !abandoned(ctx) && !urgent.IsOptional(ctx) {
				c.servers.leave(at, err)
			}
			unsent := errors.As(err, new(*dialError))
			if !silent && of > 1 {
				err = fmt.Errorf("%s: %w", c.servers.responder(at.url.Host), err)
			}
			failures = append(failures, err)
			tryNext := ctx.Err() == nil && len(failures) < of && (unsent || m.repeatable())
			switch {
			case tryNext:
				continue
			case len(failures) == 1 || !silent:
				return nil, err
			}
			return nil, errors.Join(failures...)
		}
		wait := retryAfter(resp)
		retriable := resp.StatusCode == http.StatusTooManyRequests && m.method == http.MethodGet && wait != 0
		if !retriable || throttled == maxRetries {
			return nil, err
		}
		throttled++
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(wait):
		}
	}
}

// sendTo sends a request to one server. When the client leaves that server, the request and the reading of its response are canceled.
func (c *Client) sendTo(ctx context.Context, sender *http.Client, at *stay, m *message) (*http.Response, error) {
	target := *m.url
	target.Host = at.url.Host
	ctx, cancel := context.WithCancelCause(ctx)
	req, err := http.NewRequestWithContext(ctx, m.method, target.String(), bytes.NewReader(m.body))
	if err != nil {
		cancel(nil)
		return nil, fmt.Errorf("https: %w", err)
	}
	req.Header = m.header.Clone()
	if m.dialog != nil {
		setDialog(req, m.dialog)
	}
	c.identify(req.Header)
	tracing.Inject(ctx, req.Header)
	if f, ok := client.FenceOf(ctx); ok {
		req.Header.Set(wellknown.FenceHeader, f.String())
	}
	if origin.IsPruning(ctx) {
		req.Header.Set(wellknown.PruningHeader, "true")
	}
	detach := context.AfterFunc(at.ctx, func() {
		if !m.repeatable() {
			select {
			case <-time.After(writeGrace):
			case <-ctx.Done():
			}
		}
		cancel(context.Cause(at.ctx))
	})
	body := &responseBody{ctx: ctx, servers: &c.servers, at: at, release: func() { detach(); cancel(nil) }}
	c.monitor(ctx, addressOf(at.url), nil)
	start := time.Now()
	resp, err := sender.Do(req)
	if c.cfg.Observe != nil && !errors.Is(err, errConnected) {
		code := 0
		if err == nil {
			code = resp.StatusCode
		}
		c.cfg.Observe(m.method, target.Host, code, time.Since(start))
	}
	if err != nil {
		defer body.release()
		if moved := body.moved(); moved != nil {
			return nil, moved
		}
		if dialogTimedOut(ctx) {
			return nil, fmt.Errorf("%s: %w", target.Host, dialog.ErrTimeout)
		}
		return nil, fmt.Errorf("https: %w", err)
	}
	if observe := private.Of(&c.cfg).ObserveDate; observe != nil {
		if date, err := http.ParseTime(resp.Header.Get("Date")); err == nil {
			observe(date)
		}
	}
	if m.detached {
		detach()
		body.servers = nil
	}
	body.ReadCloser, resp.Body = resp.Body, body
	return resp, nil
}

// responseBody is a response's body that names its server in errors, and leaves the server when the connection breaks.
type responseBody struct {
	io.ReadCloser
	ctx     context.Context // the request's
	servers *servers        // nil if a broken body is no reason to leave the server
	at      *stay
	release func()
}

// moved returns why the client left the server, if that has canceled the request.
func (b *responseBody) moved() error {
	if cause := context.Cause(b.ctx); cause != nil && errors.Is(cause, context.Cause(b.at.ctx)) {
		return cause
	}
	return nil
}

func (b *responseBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err == nil || errors.Is(err, io.EOF) {
		return n, err
	}
	if moved := b.moved(); moved != nil {
		return n, moved
	}
	if b.ctx.Err() == nil || dialogTimedOut(b.ctx) {
		b.leave(err)
	}
	return n, fmt.Errorf("%s: %w", b.at.url.Host, err)
}

// leave leaves the server that sent the response.
func (b *responseBody) leave(cause error) {
	if b.servers != nil {
		b.servers.leave(b.at, cause)
	}
}

func (b *responseBody) Close() error {
	defer b.release()
	return b.ReadCloser.Close()
}
