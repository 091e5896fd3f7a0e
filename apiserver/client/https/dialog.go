package https

import (
	"context"
	"errors"
	"io"
	"net/http"

	"github.com/keelson-dev/keelson/internal/conn/dialog"
)

// setDialog makes a request the beginning of a dialog.
func setDialog(req *http.Request, input *dialog.Input) {
	ctx := req.Context()
	req.Body, req.ContentLength = input.Body(ctx), -1
	req.GetBody = func() (io.ReadCloser, error) { return input.Body(ctx), nil }
	req.Header.Set("Expect", "100-continue") // otherwise an HTTP/1 server waits for the end of the body before it sends an error
}

// abandoned reports whether the caller has canceled a request for a reason other than the server's silence.
func abandoned(ctx context.Context) bool {
	return errors.Is(ctx.Err(), context.Canceled) && !dialogTimedOut(ctx)
}

func dialogTimedOut(ctx context.Context) bool {
	return errors.Is(context.Cause(ctx), dialog.ErrTimeout)
}
