package concurrency_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/store"
	"github.com/keelson-dev/keelson/store/concurrency"
	"github.com/keelson-dev/keelson/store/storetest"
)

// outage is a store that renews no lease for a while. A renewal waits for the end of that, as on a member without a leader, or it fails.
type outage struct {
	concurrency.Store
	from, until time.Time
	fails       bool
}

func (s outage) KeepAlive(ctx context.Context, id int64) (store.Lease, error) {
	if now := time.Now(); !now.Before(s.from) && now.Before(s.until) {
		if s.fails {
			return store.Lease{}, errors.New("unavailable")
		}
		select {
		case <-time.After(time.Until(s.until)):
		case <-ctx.Done():
			return store.Lease{}, ctx.Err()
		}
	}
	return s.Store.KeepAlive(ctx, id)
}

// TestSessionSurvivesOutages sweeps the beginning and the length of an outage, in hundredths of the TTL. With three renewals per TTL and no
// margin, as in 8f0d9d3b, a session could rely on surviving 66 of them, or 60 if renewals failed at once.
func TestSessionSurvivesOutages(t *testing.T) {
	const step = 100 * time.Millisecond
	for fails, survived := range map[bool]time.Duration{false: 79 * step, true: 70 * step} {
		synctest.Test(t, func(t *testing.T) {
			s := storetest.Open(t, storetest.Memory, store.Config{})
			for length := step; length <= 100*step; length += step {
				sessions := map[time.Duration]*concurrency.Session{}
				for phase := time.Millisecond; phase < 35*step; phase += step {
					from := time.Now().Add(phase)
					sessions[phase] = session(t, outage{Store: s, from: from, until: from.Add(length), fails: fails},
						concurrency.SessionConfig{TTL: 100 * step})
				}

				time.Sleep(250 * step)
				for phase, one := range sessions {
					what := fmt.Sprintf("an outage of %v after %v; renewals fail: %t", length, phase, fails)
					if length <= survived {
						require.NoError(t, one.Err(), what)
					} else if length >= 90*step {
						require.ErrorIs(t, one.Err(), concurrency.ErrSessionEnded, what)
					}
					require.NoError(t, one.Close())
				}
			}
		})
	}
}

func TestCutOffOwnerHasTimeToStop(t *testing.T) {
	const ttl = 10 * time.Second
	for _, wait := range []time.Duration{0, 990 * time.Millisecond, 3400 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			c := storetest.NewCluster(t, nil, "a", "b", "c")
			require.NoError(t, c.Member("b").TransferLeadership(t.Context(), "b"))
			old := concurrency.NewMutex(session(t, c.Member("a"), concurrency.SessionConfig{TTL: ttl}), "x")
			require.NoError(t, old.Lock(t.Context()))
			ended := make(chan time.Time, 1)
			context.AfterFunc(old.Context(), func() { ended <- time.Now() })

			time.Sleep(wait)
			c.Isolate("a")
			require.NoError(t, mutex(t, c.Member("b"), "x").Lock(t.Context()))
			require.GreaterOrEqual(t, time.Since(<-ended), ttl/10)
		})
	}
}

func TestWaiterNoticesItsLoss(t *testing.T) {
	each(t, func(ctx context.Context, t *testing.T, s storetest.Store) {
		holder := mutex(t, s, "a")
		require.NoError(t, holder.Lock(ctx))
		for _, wait := range []func(*concurrency.Session) error{
			func(in *concurrency.Session) error { return concurrency.NewMutex(in, "a").Lock(ctx) },
			func(in *concurrency.Session) error { return concurrency.NewElection(in, "a").Campaign(ctx, "") },
		} {
			waiter := session(t, s, concurrency.SessionConfig{TTL: time.Hour})
			done := begin(func() error { return wait(waiter) })
			time.Sleep(time.Second)
			_, err := s.Delete(ctx, store.DeleteRequest{Key: []byte(concurrency.NewMutex(waiter, "a").Key())})
			require.NoError(t, err)
			requireReturns(t, done, concurrency.ErrNotOwner)
			require.NoError(t, waiter.Err())

			first, second := begin(func() error { return wait(waiter) }), begin(func() error { return wait(waiter) })
			time.Sleep(time.Second)
			_, err = s.Revoke(ctx, waiter.Lease())
			require.NoError(t, err)
			requireReturns(t, first, concurrency.ErrSessionEnded)
			requireReturns(t, second, store.ErrLeaseNotFound)
		}
		require.Equal(t, []string{holder.Key()}, left(t, s))
		require.NoError(t, holder.Context().Err())
	})
}

func TestWaiterBehindItsOwnSessionNoticesARevocation(t *testing.T) {
	each(t, func(ctx context.Context, t *testing.T, s storetest.Store) {
		shared := session(t, s, concurrency.SessionConfig{TTL: time.Hour})
		holder := concurrency.NewMutex(shared, "a")
		require.NoError(t, holder.Lock(ctx))
		done := begin(func() error { return concurrency.NewMutex(shared, "a").Lock(ctx) })
		_, err := s.Revoke(ctx, shared.Lease())
		require.NoError(t, err)
		requireReturns(t, done, concurrency.ErrSessionEnded)
		require.ErrorIs(t, context.Cause(holder.Context()), concurrency.ErrNotOwner)
	})
}

func requireReturns(t *testing.T, done <-chan error, want error) {
	t.Helper()
	select {
	case err := <-done:
		require.ErrorIs(t, err, want)
	case <-time.After(time.Second):
		t.Fatalf("it is still waiting, want %v", want)
	}
}
