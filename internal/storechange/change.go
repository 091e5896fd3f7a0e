package storechange

import (
	"context"
	"sync"

	"github.com/keelson-dev/keelson/store"
)

// After returns a copy of ctx that is canceled once a key with one of the prefixes has changed after a revision. It needs no quorum.
// The caller must call stop.
//
// It is also canceled if a watch fails, since a change may then go unseen. So a loop must pause between two calls.
func After(ctx context.Context, s *store.Store, revision int64, prefixes ...string) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	for _, prefix := range prefixes {
		watching.Go(func() {
			defer cancel()
			w, err := s.Watch(ctx, store.WatchRequest{Key: []byte(prefix), End: store.PrefixEnd([]byte(prefix)), Revision: revision + 1})
			if err != nil {
				return
			}
			_, _ = w.Next(ctx)
			_ = w.Close()
		})
	}
	return ctx, func() {
		cancel()
		watching.Wait()
	}
}
