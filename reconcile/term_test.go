package reconcile_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/reconcile"
)

// unopposed is an election that the loop always wins.
type unopposed struct {
	mu      sync.Mutex
	lose    context.CancelFunc // ends the current term
	lengths []time.Duration    // of the past terms
}

func (e *unopposed) lead(ctx context.Context) (context.Context, func(), error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	began := time.Now()
	ctx, e.lose = context.WithCancel(ctx)
	return ctx, func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.lengths = append(e.lengths, time.Since(began))
	}, nil
}

// after lets time pass, and returns the lengths of the terms that have ended meanwhile.
func (e *unopposed) after(d time.Duration) (lengths []time.Duration) {
	time.Sleep(d)
	synctest.Wait()
	e.mu.Lock()
	defer e.mu.Unlock()
	lengths, e.lengths = e.lengths, nil
	return lengths
}

func TestTimeToResignDoublesAndStartsOver(t *testing.T) {
	for name, c := range map[string]struct {
		healthy time.Duration
		lose    bool
		want    time.Duration
	}{
		"briefly healthy":      {healthy: 9 * time.Minute, want: 8 * time.Minute},
		"healthy for long":     {healthy: 11 * time.Minute, want: time.Minute},
		"after a healthy term": {healthy: time.Minute, lose: true, want: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e, db := &unopposed{}, newTable(0)
				db.down = true
				start(t, succeed, reconcile.Config{Lead: e.lead}, reconcile.Poll(time.Second, db.list))
				require.Equal(t, []time.Duration{time.Minute, 2 * time.Minute, 4 * time.Minute}, e.after(9*time.Minute))

				db.do(func() { db.down = false })
				require.Empty(t, e.after(c.healthy))
				db.do(func() { db.down = true })
				if c.lose {
					e.lose()
					require.Len(t, e.after(0), 1)
				}
				require.Empty(t, e.after(c.want-time.Second))
				require.Len(t, e.after(3*time.Second), 1)
			})
		})
	}
}

func TestShortFailuresKeepTheTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, db := &unopposed{}, newTable(0)
		start(t, succeed, reconcile.Config{Lead: e.lead}, reconcile.Poll(time.Second, db.list))
		require.Empty(t, e.after(500*time.Millisecond))
		for range 10 {
			db.do(func() { db.down = true })
			require.Empty(t, e.after(59*time.Second))
			db.do(func() { db.down = false })
			require.Empty(t, e.after(time.Second))
		}
	})
}

func TestSourceThatFailsRightAfterCompleteIsUnhealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &unopposed{}
		start(t, succeed, reconcile.Config{Lead: e.lead}, func(_ context.Context, keys *keySet) error {
			keys.Complete()
			return errDown
		})
		require.Empty(t, e.after(59*time.Second))
		require.Len(t, e.after(2*time.Second), 1)
	})
}

func TestRunWaitsForASourceThatHasOutlastedItsTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, began := &unopposed{}, time.Now()
		loop, err := reconcile.New("test", succeed, reconcile.Config{Lead: e.lead}, func(context.Context, *keySet) error {
			time.Sleep(time.Hour)
			return nil
		})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		require.NoError(t, loop.Run(ctx))
		require.Equal(t, time.Hour, time.Since(began))
	})
}

// Its term has ended because of the other source, which then recovers.
func TestSourceThatOutlastsItsTermIsUnhealthyInTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, db, began := &unopposed{}, newTable(0), time.Now()
		db.down = true
		ignoreContext := func(_ context.Context, keys *keySet) error {
			for time.Since(began) < 20*time.Minute {
				keys.Complete()
				time.Sleep(time.Second)
			}
			return nil
		}
		start(t, succeed, reconcile.Config{Lead: e.lead}, reconcile.Poll(time.Second, db.list), ignoreContext)
		assert.Len(t, e.after(71*time.Second), 1)

		db.do(func() { db.down = false })
		assert.Equal(t, []time.Duration{2 * time.Minute, 4 * time.Minute, 8 * time.Minute}, e.after(time.Hour))
	})
}

func TestSlowPollSettlesInOneTerm(t *testing.T) {
	printed := standardLog(t)
	synctest.Test(t, func(t *testing.T) {
		e, db := &unopposed{}, newTable(5*time.Minute)
		db.insert("a")
		r := start(t, succeed, reconcile.Config{Lead: e.lead}, reconcile.Poll(time.Hour, db.list))
		require.Equal(t, []time.Duration{time.Minute, 2 * time.Minute, 4 * time.Minute}, e.after(24*time.Hour))
		require.Len(t, r.after(0), 1)
	})
	first, _, _ := strings.Cut(printed.String(), "\n")
	require.Contains(t, first, "source 1: waiting for it to list its keys")
}
