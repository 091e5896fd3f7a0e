package forwarding

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
)

// ExpectsContinue reports whether a client waits for 100 Continue before it sends its body.
func ExpectsContinue(r *http.Request) bool {
	return r.ContentLength != 0 && strings.EqualFold(r.Header.Get("Expect"), "100-continue")
}

// KeepEarlyResponse wraps the body of an outgoing request whose client [ExpectsContinue], so that a response which the backend sends
// instead of 100 Continue can be read to its end.
//
// Since Go 1.27, the server fails reads of the body once that response has begun. The transport reads the body unless the backend closes
// its connection, and a failed read makes it drop the response. So the read waits, as it would for a client that sends nothing.
func KeepEarlyResponse(ctx context.Context, body io.ReadCloser) io.ReadCloser {
	ctx, cancel := context.WithCancel(ctx)
	return &unsentBody{ReadCloser: body, done: ctx.Done(), cancel: cancel}
}

type unsentBody struct {
	io.ReadCloser
	done   <-chan struct{} // the body has been closed, or the request has ended
	cancel context.CancelFunc
}

func (b *unsentBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if errors.Is(err, http.ErrBodyReadAfterClose) {
		<-b.done
	}
	return n, err
}

// Close interrupts a Read, for which the HTTP/2 transport waits.
func (b *unsentBody) Close() error {
	b.cancel()
	return b.ReadCloser.Close()
}
