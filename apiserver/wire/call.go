package wire

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"net/http"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/flow"
	"github.com/keelson-dev/keelson/apiserver/internal/budget"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/membody"
	"github.com/keelson-dev/keelson/internal/host/footprint"
)

// handle serves a subresource that has a kind.Handler. The response is flushed as the handler produces it.
func (c *call) handle(h kind.Handler) error {
	c.req.Call, c.req.DryRun = &kind.Call{Query: c.q}, c.q.Has("dryRun")
	switch {
	case c.path.watch:
		return notFound()
	case c.w.socket:
		if err := checkSocket(c.r); err != nil {
			return err
		}
		return c.upgrade()
	case isDialog(c.r, h):
		return c.dialog()
	case duplex.Requested(c.r):
		return c.upgrade()
	case c.r.Method == http.MethodGet && h.Get != nil:
		c.req.Verb, c.w.stream = client.Get, true
		if err := c.beginStream(); err != nil {
			return err
		}
	case c.r.Method == http.MethodPost && h.Post != nil:
		c.req.Verb = client.Create
		err := c.begin()
		if err != nil {
			return err
		}
		if c.req.Call.Body, err = readBody(c.w, c.r); err != nil {
			return err
		}
		if c.w.fromUnit { // or a slow upload could overwrite the result of the unit's next binding
			if _, err := c.h.identifyUnit(c.r, c.w.segments); err != nil {
				return err
			}
		}
	default:
		return methodNotAllowed()
	}
	c.w.ticket.Release() // a handler may wait for a long time
	resp, err := c.invokeHandler()
	c.w.hold.Close() // the response may last as long as the client wants
	if err != nil {
		return err
	}
	if resp.Body == nil {
		return notFound()
	}
	defer func() { _ = resp.Body.Close() }() // the response has been sent
	warn(c.w, resp.Warnings)
	c.w.Header().Set("Content-Type", cmp.Or(h.ContentType, "text/plain; charset=utf-8"))
	c.w.Header().Set("X-Content-Type-Options", "nosniff")
	c.w.WriteHeader(http.StatusOK)
	if body, ok := resp.Body.(*membody.Body); ok {
		_, err := body.WriteTo(c.w)
		return err
	}
	control, buf := http.NewResponseController(c.w), make([]byte, 16<<10)
	for {
		if err := control.Flush(); err != nil && !errors.Is(err, http.ErrNotSupported) {
			return err
		}
		n, err := resp.Body.Read(buf)
		if _, err := c.w.Write(buf[:n]); err != nil {
			return err
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			_ = control.Flush() // the client gets what was read before the connection is reset
			return err
		}
	}
}

// invokeHandler charges the user for the handler's writes, and for decoding a body that looks like JSON. It rejects no body for its
// content, which only the handler understands.
func (c *call) invokeHandler() (*client.Response, error) {
	ctx, caller := c.r.Context(), c.h.budget.Caller(budgetUser(c.user))
	if body := bytes.TrimSpace(c.req.Call.Body); len(body) > 0 && (body[0] == '{' || body[0] == '[') {
		size, cost := c.h.goTypes.sizes.JSON(body, nil), int64(footprint.MaxCost)
		if size.Check() == nil {
			cost = size.Cost()
		}
		release, err := caller.Decode(ctx, cost)
		if err != nil {
			return nil, err
		}
		defer release()
	}
	return c.client().Do(budget.WithCaller(ctx, caller), c.req)
}

// upgrade serves a request for kind.Handler.Upgrade.
func (c *call) upgrade() error {
	c.req.Verb, c.w.stream = client.Create, true
	if err := c.beginStream(); err != nil {
		return err
	}
	c.w.ticket.Release()
	received, input := io.Pipe()
	defer duplex.CloseOnCancel(c.r.Context(), input)()
	c.req.Call.Input = received
	resp, err := c.invokeHandler()
	if err != nil {
		return err
	}
	if resp.Body == nil {
		return notFound()
	}
	warn(c.w, resp.Warnings)
	if c.w.socket {
		c.relaySocket(input, resp.Body)
		return nil
	}
	conn, err := duplex.Accept(c.w)
	if err != nil {
		return errors.Join(err, resp.Body.Close())
	}
	defer duplex.CloseOnCancel(c.r.Context(), conn)()
	c.w.begin(http.StatusSwitchingProtocols)
	duplex.Relay(conn, input, resp.Body)
	return nil
}

// beginStream waits for the turn of a request that lasts until its client leaves or the server drains.
func (c *call) beginStream() error {
	c.r = c.h.untilExpiry(c.w, c.r, c.path)
	ctx, cancel := c.h.drainer.stream(c.r.Context())
	c.r, c.w.cancel = c.r.WithContext(ctx), cancel
	return c.w.sit(func() (*flow.Ticket, error) { return c.h.turn(ctx, c.w, c.attributes(string(c.req.Verb)), 1) })
}
