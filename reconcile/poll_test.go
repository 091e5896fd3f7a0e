package reconcile_test

import (
	"context"
	"maps"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/reconcile"
)

// table is a database whose queries return the rows as of their start.
type table struct {
	latency time.Duration

	mu      sync.Mutex
	rows    map[string]bool
	down    bool
	queries int
}

func newTable(latency time.Duration) *table { return &table{latency: latency, rows: map[string]bool{}} }

func (db *table) do(f func()) {
	db.mu.Lock()
	defer db.mu.Unlock()
	f()
}

func (db *table) insert(key string) { db.do(func() { db.rows[key] = true }) }

func (db *table) count() (n int) {
	db.do(func() { n = db.queries })
	return n
}

func (db *table) list(ctx context.Context) (rows map[string]bool, err error) {
	db.do(func() {
		db.queries++
		rows = maps.Clone(db.rows)
		if db.down {
			err = errDown
		}
	})
	select {
	case <-time.After(db.latency):
	case <-ctx.Done():
	}
	return rows, err
}

func TestEnqueuedKeysSharePolls(t *testing.T) {
	for latency, most := range map[time.Duration]int{0: 22, time.Second: 4} {
		synctest.Test(t, func(t *testing.T) {
			db := newTable(latency)
			r := start(t, succeed, reconcile.Config{}, reconcile.Poll(time.Hour, db.list))
			require.NoError(t, r.WaitSynced(t.Context()))
			for n := range 200 {
				db.insert(strconv.Itoa(n))
				r.Enqueue(strconv.Itoa(n))
				synctest.Sleep(100 * time.Millisecond) // a poll that is due then must not come between the next insert and its Enqueue
			}
			lines := r.after(time.Minute)
			require.Len(t, lines, 200)
			require.NotContains(t, strings.Join(lines, "\n"), "false")
			polls := db.count()
			require.LessOrEqual(t, polls, most)

			r.Enqueue("0")
			require.Len(t, r.after(time.Minute), 1)
			require.Equal(t, polls, db.count(), "a known key needs no poll")
		})
	}
}

func TestPollThatBeganBeforeAnEnqueueConfirmsNoAbsence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := newTable(time.Second)
		db.insert("recreated")
		r := start(t, succeed, reconcile.Config{}, reconcile.Poll(time.Minute, db.list))
		r.after(time.Minute)
		db.do(func() { clear(db.rows) })
		r.after(1500 * time.Millisecond) // a poll is in progress
		for _, key := range []string{"recreated", "new"} {
			db.insert(key)
			r.Enqueue(key)
		}
		r.Enqueue("absent")
		want := []string{
			"1m1.5s recreated enqueued true", "1m3s recreated changed true", "1m3s new changed true", "1m3s absent enqueued false",
		}
		require.ElementsMatch(t, want, r.after(time.Hour))
	})
}

func TestFailingPollBlocksOnlyUnknownKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failing, working := newTable(0), newTable(0)
		failing.insert("known")
		r := start(t, succeed, reconcile.Config{}, reconcile.Poll(time.Hour, failing.list), reconcile.Poll(time.Hour, working.list))
		r.after(0)
		failing.do(func() { failing.down = true })
		r.Enqueue("absent")
		r.Enqueue("known")
		require.Equal(t, []string{"0s known enqueued true"}, r.after(10*time.Minute))
		working.insert("other")
		r.Enqueue("other")
		require.Equal(t, []string{"10m0s other changed true"}, r.after(0))
		require.ErrorContains(t, r.Idle(briefly(t)), "1 waiting for a source to catch up")
		require.Less(t, failing.count(), 20)

		failing.do(func() { failing.down = false })
		lines := r.after(time.Minute)
		require.Len(t, lines, 1)
		require.Contains(t, lines[0], "absent enqueued false")
	})
}

func TestAbsentKeyThatIsEnqueuedConstantlyIsNotStarved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := start(t, succeed, reconcile.Config{}, reconcile.Poll(time.Hour, newTable(100*time.Millisecond).list))
		for range 1000 {
			r.Enqueue("hot")
			time.Sleep(7 * time.Millisecond)
		}
		require.NotEmpty(t, r.after(0))
		require.Len(t, r.after(time.Minute), 1, "the last Enqueue gets a confirmed reconcile")
	})
}

func TestOrphansAreConfirmedByALaterPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := newTable(0)
		actual := func(_ context.Context, keys *keySet) error {
			time.Sleep(time.Second)
			db.insert("new")
			keys.Enqueue("new")
			keys.Enqueue("orphan")
			return nil
		}
		r := start(t, succeed, reconcile.Config{}, reconcile.Poll(time.Hour, db.list), actual)
		require.Equal(t, []string{"1s new changed true", "1s orphan enqueued false"}, r.after(time.Minute))
	})
}
