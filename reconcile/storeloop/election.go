package storeloop

import (
	"context"
	"errors"
	"time"

	"github.com/keelson-dev/keelson/reconcile"
	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/concurrency"
)

// Election returns a function for reconcile.Config.Lead that campaigns in the named [concurrency.Election], and publishes
// candidate as the leader's value. Each campaign has a new session. The ttl is that of [concurrency.SessionConfig]: how long a
// crashed leader delays its successor, where 0 means one minute. A loop that stops hands over at once.
func Election(s *store.Store, name, candidate string, ttl time.Duration) reconcile.LeadFunc {
	return func(ctx context.Context) (context.Context, func(), error) {
		if s == nil || name == "" {
			return nil, nil, reconcile.Terminal(errors.New("storeloop.Election needs a store and a name that is not empty"))
		}
		limited, cancel := context.WithTimeout(ctx, quorumTimeout)
		session, err := concurrency.NewSession(limited, s, concurrency.SessionConfig{TTL: ttl})
		cancel()
		if err != nil {
			return nil, nil, classify(err)
		}
		resign := func() { _ = session.Close() } // a lease that cannot be revoked expires
		election := concurrency.NewElection(session, name)
		if err := election.Campaign(ctx, candidate); err != nil {
			resign()
			return nil, nil, classify(err)
		}
		return context.WithValue(election.Context(), fenceKey{}, election.IsOwner()), resign, nil
	}
}

type fenceKey struct{}

// Fence returns a comparison that holds only during the term of [Election] that ctx belongs to. Add it to the transactions of
// a reconcile, so that a former leader cannot write before it has noticed its loss. For any other context it never holds.
func Fence(ctx context.Context) store.Compare {
	if fence, ok := ctx.Value(fenceKey{}).(store.Compare); ok {
		return fence
	}
	return store.Compare{Key: []byte{0}, Target: store.CompareCreate, Number: -1} // no key has this revision
}
