package dialog

import (
	"context"
	"errors"
	"io"
)

// Input holds the lines that a Client sends in one dialog.
type Input struct {
	first []byte
	later chan []byte // only after the first response, and so only to the attempt that has succeeded
}

// Read fails. It exists so that an Input can be the input of a kind.Call.
func (*Input) Read([]byte) (int, error) { return 0, errors.New("a dialog needs an HTTP connection") }

// Body returns the body for one attempt at the request. It fails once ctx is canceled, which a transport does not notice while it reads.
func (in *Input) Body(ctx context.Context) io.ReadCloser {
	b := &body{unread: in.first, later: in.later}
	b.ctx, b.cancel = context.WithCancel(ctx)
	return b
}

type body struct {
	unread []byte
	later  <-chan []byte
	ctx    context.Context
	cancel context.CancelFunc
}

func (b *body) Read(p []byte) (int, error) {
	if len(b.unread) == 0 {
		select {
		case b.unread = <-b.later:
		case <-b.ctx.Done():
			return 0, context.Cause(b.ctx)
		}
	}
	n := copy(p, b.unread)
	b.unread = b.unread[n:]
	return n, nil
}

func (b *body) Close() error {
	b.cancel()
	return nil
}
