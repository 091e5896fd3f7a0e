package budget

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

const mib = 1 << 20

// fill receives bodies of a size for a user until one is rejected, and returns how many were accepted.
func fill(t *testing.T, b *Budget, u User, size int64) (granted int) {
	for b.Open(u).Receive(t.Context(), size, time.Second) == nil {
		granted++
	}
	return granted
}

func TestSharesAndReserves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(64 * mib)
		require.Equal(t, 8, fill(t, b, User{Name: "a"}, mib), "a quarter of the half")
		require.Equal(t, 8, fill(t, b, User{Name: "b"}, mib))
		require.Equal(t, 8, fill(t, b, User{Name: "c"}, mib))
		require.Zero(t, fill(t, b, User{Name: "d"}, mib), "the rest is reserved")
		require.Equal(t, 2*mib/smallBody, fill(t, b, User{Name: "a"}, smallBody), "small requests get by a user's own large ones")
		require.Equal(t, 2*mib/smallBody, fill(t, b, User{Name: "node"}, smallBody))
		require.Equal(t, 2, fill(t, b, User{Name: "admin", Privileged: true}, mib))
		require.Equal(t, 2*mib/smallBody, fill(t, b, User{Name: "scheduler", Privileged: true}, smallBody))
		require.NoError(t, b.Open(User{Name: "e"}).Charge(t.Context(), 8*mib), "slow uploads do not hold up processing")
	})
}

func TestWaitersTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(0)
		var wg sync.WaitGroup
		var order []string // only the borrower appends
		for _, name := range []string{"a", "a", "a", "a", "b", "b", "admin"} {
			wg.Go(func() {
				h := b.Open(User{Name: name, Privileged: name == "admin"})
				defer h.Close()
				if h.Charge(t.Context(), 100*mib) == nil {
					order = append(order, name)
					time.Sleep(time.Second)
				}
			})
			synctest.Wait()
		}
		wg.Wait()
		require.Equal(t, []string{"a", "admin", "a", "b", "a", "b", "a"}, order)
	})
}

func TestWaitingEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, user := New(0), User{Name: "a"}
		require.NoError(t, b.Open(user).Charge(t.Context(), 100*mib))
		start := time.Now()
		require.True(t, apierrors.IsTooManyRequests(b.Open(user).Charge(t.Context(), 100*mib)))
		require.Equal(t, Patience, time.Since(start))

		ctx, cancel := context.WithCancel(t.Context())
		errs := make(chan error)
		for range maxWaiting {
			go func() { errs <- b.Open(user).Charge(ctx, 100*mib) }()
		}
		synctest.Wait()
		require.True(t, apierrors.IsTooManyRequests(b.Open(user).Charge(t.Context(), 100*mib)))
		require.NoError(t, b.Open(user).Charge(t.Context(), smallWork))
		require.Equal(t, Patience, time.Since(start), "neither has waited")
		cancel()
		for range maxWaiting {
			require.ErrorIs(t, <-errs, context.Canceled)
		}
	})
}

// TestGrowingHoldsDoNotDeadlock has requests fill the budget and then all ask for more.
func TestGrowingHoldsDoNotDeadlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const steps, step = 3, 2 * mib
		b := New(0)
		var wg sync.WaitGroup
		var mu sync.Mutex
		var used, peak int64
		use := func(n int64) {
			mu.Lock()
			defer mu.Unlock()
			used += n
			peak = max(peak, used)
		}
		errs := make(chan error, 40*steps)
		for i := range 40 {
			wg.Go(func() {
				h := b.Open(User{Name: fmt.Sprint(i % 5)})
				defer h.Close()
				for range steps {
					errs <- h.Charge(t.Context(), step)
					use(step)
					time.Sleep(time.Millisecond)
				}
				use(-steps * step)
			})
		}
		wg.Wait()
		close(errs)
		for err := range errs {
			require.NoError(t, err)
		}
		require.LessOrEqual(t, peak, b.work.size+steps*step)
		require.Zero(t, b.work.used)
		require.Empty(t, b.work.accounts)
		require.Empty(t, b.work.queue)
	})
}
