package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"
)

// stallTimeout ends a transfer that makes no progress. It is long because a storage may buffer several MiB before it sends them.
const stallTimeout = 10 * time.Minute

var errStalled = fmt.Errorf("the transfer made no progress for %s", stallTimeout)

// transfer is an upload or a download of any duration. Its context is canceled when it stalls.
type transfer struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
}

func newTransfer(ctx context.Context) *transfer {
	t := &transfer{}
	t.ctx, t.cancel = context.WithCancelCause(ctx)
	t.timer = time.AfterFunc(stallTimeout, func() { t.cancel(errStalled) })
	return t
}

func (t *transfer) stop() {
	t.timer.Stop()
	t.cancel(nil)
}

// explain replaces the error of a transfer that stalled, which only reports that it was canceled.
func (t *transfer) explain(err error) error {
	if errors.Is(context.Cause(t.ctx), errStalled) {
		return errStalled
	}
	return err
}

// watchedReader counts each read as progress of a transfer.
type watchedReader struct {
	r        io.Reader
	transfer *transfer
	bytes    atomic.Int64
}

func (w *watchedReader) Read(p []byte) (int, error) {
	n, err := w.r.Read(p)
	if n > 0 {
		w.bytes.Add(int64(n))
		w.transfer.timer.Reset(stallTimeout)
	}
	return n, err
}
