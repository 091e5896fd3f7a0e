package backup

import (
	"context"
	"fmt"
	"io"
)

// transferError is a failure of the storage or the network, which says nothing about a backup's content.
type transferError struct{ error }

func (e transferError) Unwrap() error { return e.error }

// download passes a backup's content to use, with a context that is canceled if the transfer stalls.
func download(ctx context.Context, storage Storage, name string, use func(context.Context, io.Reader) error) error {
	transfer := newTransfer(ctx)
	defer transfer.stop()
	content, err := storage.Open(transfer.ctx, name)
	if err != nil {
		return transferError{fmt.Errorf("%s: %w", name, transfer.explain(err))}
	}
	defer content.Close()
	r := &source{ctx: transfer.ctx, r: &watchedReader{r: content, transfer: transfer}}
	if err = use(transfer.ctx, r); err == nil {
		return nil
	}
	err = fmt.Errorf("%s: %w", name, transfer.explain(err))
	if r.err != nil || transfer.ctx.Err() != nil {
		return transferError{err}
	}
	return err
}
