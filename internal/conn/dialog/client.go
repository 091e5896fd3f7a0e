package dialog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
)

// ErrTimeout is the cause with which a dialog's request is canceled when a response has not arrived by its deadline.
var ErrTimeout = fmt.Errorf("the server has not responded: %w", context.DeadlineExceeded)

var errEnded = errors.New("the server has ended the dialog")

// Client sends messages, and opens a dialog whenever it has none. It is not safe for concurrent use.
type Client struct {
	// Post sends the request, and returns the body of the response. ctx lasts as long as the dialog.
	Post func(ctx context.Context, input *Input) (io.ReadCloser, error)

	// OnSignal is called on another goroutine, and must not block.
	OnSignal func()

	// OnNotice is like OnSignal, and must not keep its argument. It may be nil if the client does not ask for notices.
	OnNotice func(notice []byte)

	current *conversation // nil without a dialog
}

// conversation is the client's side of one dialog.
type conversation struct {
	input     Input
	responses chan []byte
	cancel    context.CancelCauseFunc
	ended     chan struct{}
	err       error // set before ended is closed
}

// Send returns the response to a message, which must not contain a newline. After an error, there is no dialog.
func (c *Client) Send(ctx context.Context, message []byte) ([]byte, error) {
	line := append(slices.Clip(message), '\n')
	if c.current != nil {
		select {
		case c.current.input.later <- line:
		case <-c.current.ended:
		case <-ctx.Done():
		}
		if response, err := c.await(ctx); err == nil || ctx.Err() != nil {
			return response, err
		}
	}
	c.open(ctx, line)
	return c.await(ctx)
}

// Ended returns a channel that is closed when the current dialog has ended, or nil if there is none.
func (c *Client) Ended() <-chan struct{} {
	if c.current == nil {
		return nil
	}
	return c.current.ended
}

// Close ends the current dialog, and waits for its goroutine.
func (c *Client) Close() {
	if c.current != nil {
		c.current.cancel(nil)
		<-c.current.ended
		c.current = nil
	}
}

func (c *Client) open(ctx context.Context, first []byte) {
	d := &conversation{input: Input{first: first, later: make(chan []byte)}, responses: make(chan []byte), ended: make(chan struct{})}
	ctx, d.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	c.current = d
	go func() {
		defer close(d.ended)
		d.err = c.receive(ctx, d)
	}()
}

// receive sends the request, and passes on the server's lines. It returns why the dialog has ended.
func (c *Client) receive(ctx context.Context, d *conversation) error {
	body, err := c.Post(ctx, &d.input)
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }()
	defer d.cancel(nil)
	defer context.AfterFunc(ctx, func() { _ = body.Close() })() // HTTP/2 does not notice a cancellation while a write is blocked
	lines := newScanner(body)
	for lines.Scan() {
		if len(lines.Bytes()) == 0 {
			c.OnSignal()
			continue
		}
		if notice, ok := bytes.CutPrefix(lines.Bytes(), []byte(noticePrefix)); ok && c.OnNotice != nil {
			c.OnNotice(notice)
			continue
		}
		select {
		case d.responses <- bytes.Clone(lines.Bytes()):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return cmp.Or(context.Cause(ctx), lines.Err(), errEnded)
}

// await returns the next response. Without one it ends the dialog, so that a late response is never mistaken for the response to a later
// message.
func (c *Client) await(ctx context.Context) ([]byte, error) {
	d := c.current
	select {
	case response := <-d.responses:
		return response, nil
	case <-d.ended:
	case <-ctx.Done():
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			d.cancel(ErrTimeout)
		}
	}
	c.Close()
	return nil, d.err
}
