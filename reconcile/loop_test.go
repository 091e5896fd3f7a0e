package reconcile_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/reconcile"
)

type (
	request = reconcile.Request[string]
	result  = reconcile.Result
	keySet  = reconcile.Keys[string]
)

var errDown = errors.New("the database is down")

func succeed(context.Context, request) (result, error) { return result{}, nil }

// recorded is a running loop with a transcript of its reconciles.
type recorded struct {
	*reconcile.Loop[string]

	mu    sync.Mutex
	lines []string
}

func start(t *testing.T, f reconcile.Func[string], cfg reconcile.Config, sources ...reconcile.Source[string]) *recorded {
	r, began := &recorded{}, time.Now()
	var err error
	r.Loop, err = reconcile.New("test", func(ctx context.Context, req request) (result, error) {
		r.mu.Lock()
		r.lines = append(r.lines, fmt.Sprintf("%v %s %s %v", time.Since(began), req.Key, req.Cause, req.Exists))
		r.mu.Unlock()
		return f(ctx, req)
	}, cfg, sources...)
	require.NoError(t, err)
	done := make(chan error)
	go func() { done <- r.Run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-done) })
	synctest.Wait()
	return r
}

// after lets time pass, and returns the new lines.
func (r *recorded) after(d time.Duration) []string {
	time.Sleep(d)
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	lines := r.lines
	r.lines = nil
	return lines
}

func fixed(names ...string) reconcile.Source[string] {
	return func(_ context.Context, keys *keySet) error {
		for _, name := range names {
			keys.Add(name)
		}
		return nil
	}
}

func briefly(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	t.Cleanup(cancel)
	return ctx
}

func standardLog(t *testing.T) *strings.Builder {
	var printed strings.Builder
	old := log.Writer()
	log.SetOutput(&printed)
	t.Cleanup(func() { log.SetOutput(old) })
	return &printed
}

func TestNewRejectsBadInput(t *testing.T) {
	for want, cfg := range map[string]reconcile.Config{
		"Workers is -1":         {Workers: -1},
		"Timeout is -1s":        {Timeout: -time.Second},
		"Rate is NaN":           {Rate: math.NaN()},
		"Rate is -2":            {Rate: -2},
		"without Config.Rate":   {Burst: 2},
		"at least BaseDelay":    {BaseDelay: time.Hour, MaxDelay: time.Second},
		"Resync needs a source": {Resync: time.Hour},
	} {
		_, err := reconcile.New("test", succeed, cfg)
		require.ErrorContains(t, err, want)
	}
	_, err := reconcile.New("", succeed, reconcile.Config{})
	require.ErrorContains(t, err, "not empty")
	_, err = reconcile.New[string]("test", nil, reconcile.Config{})
	require.ErrorContains(t, err, "function is nil")
	_, err = reconcile.New("test", succeed, reconcile.Config{}, fixed(), nil)
	require.ErrorContains(t, err, "source 2 is nil")
}

func TestTimeoutAndBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := start(t, func(ctx context.Context, req request) (result, error) {
			if req.Cause == "enqueued" {
				return result{RequeueAfter: time.Second}, reconcile.Terminal(errDown)
			}
			<-ctx.Done()
			return result{}, ctx.Err()
		}, reconcile.Config{Timeout: time.Second, BaseDelay: time.Second, MaxDelay: 3 * time.Second}, fixed("a"))
		want := []string{"0s a listed true", "2s a retried true", "5s a retried true", "9s a retried true"}
		require.Equal(t, want, r.after(10*time.Second))
		status := r.Status("a")
		require.ErrorIs(t, status.Err, context.DeadlineExceeded)
		require.EqualValues(t, "retried", status.Cause)
		require.Equal(t, 4, status.Failures)
		require.Equal(t, 3*time.Second, time.Until(status.Next))

		r.Enqueue("a")
		require.Equal(t, []string{"10s a enqueued true"}, r.after(time.Hour), "a terminal error cancels the retry")
		require.ErrorIs(t, r.Status("a").Err, errDown)
	})
}

func TestRequeueAndMinInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := start(t, func(_ context.Context, req request) (result, error) {
			if req.Cause == "listed" {
				return result{RequeueAfter: time.Second}, nil
			}
			time.Sleep(time.Second)
			return result{RequeueAfter: math.MaxInt64, MinInterval: 10 * time.Second, Message: "waiting"}, nil
		}, reconcile.Config{}, fixed("a"))
		require.Equal(t, []string{"0s a listed true", "1s a requeued true"}, r.after(time.Second))
		r.Enqueue("a") // while it is running
		require.Empty(t, r.after(2*time.Second))
		r.Enqueue("a") // while it rests
		require.ErrorContains(t, r.Idle(briefly(t)), "a (enqueued)")
		require.Equal(t, []string{"12s a enqueued true"}, r.after(46*time.Second))
		r.Enqueue("a")
		require.Equal(t, []string{"50s a enqueued true"}, r.after(time.Hour))
		require.Equal(t, "waiting", r.Status("a").Message)
	})
}

func TestRateAndPriority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := start(t, succeed, reconcile.Config{Workers: 3, Rate: 1, Burst: 2}, fixed("a", "b", "c", "d"))
		require.ElementsMatch(t, []string{"0s a listed true", "0s b listed true"}, r.after(0))
		r.Enqueue("x")
		r.Enqueue("d")
		require.Equal(t, []string{"1s x enqueued false", "2s d enqueued true", "3s c listed true"}, r.after(time.Hour))
		for i := range 100 {
			r.Enqueue(fmt.Sprint(i))
		}
		require.Len(t, r.after(10*time.Second), 12, "an idle hour saves only one burst")
	})
}

func TestChangesOvertakeResyncsWithoutStarvingThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		r := start(t, func(_ context.Context, req request) (result, error) {
			if req.Key == "slow" {
				<-release
			}
			return result{}, nil
		}, reconcile.Config{Resync: time.Second}, fixed("a"))
		r.Enqueue("slow")
		r.after(2 * time.Second)
		for i := range 20 {
			r.Enqueue(fmt.Sprint(i))
		}
		close(release)
		require.Equal(t, 9, slices.Index(r.after(0), "2s a resynced true"))
		require.Equal(t, []string{"3s a resynced true"}, r.after(time.Second), "only keys that exist are resynced")
	})
}

func TestPanicsArePrintedAndRetried(t *testing.T) {
	printed := standardLog(t)
	synctest.Test(t, func(t *testing.T) {
		var first sync.Once
		r := start(t, func(_ context.Context, req request) (result, error) {
			if req.Cause == "listed" {
				panic("in the function")
			}
			return result{}, nil
		}, reconcile.Config{}, func(ctx context.Context, keys *keySet) error {
			first.Do(func() { panic("in the source") })
			return fixed("a")(ctx, keys)
		})
		require.NoError(t, r.Idle(t.Context()))
		require.Equal(t, []string{"100ms a listed true", "105ms a retried true"}, r.after(0))
	})
	require.Contains(t, printed.String(), "loop test: source 1: panic: in the source")
	require.Contains(t, printed.String(), "test: reconcile of a panicked: in the function")
}

func TestStatusOfOtherKeysIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := start(t, func(_ context.Context, req request) (result, error) {
			switch req.Key {
			case "resting":
				return result{MinInterval: time.Hour, Message: "waiting"}, nil
			case "held", "done":
				return result{}, nil
			}
			return result{}, reconcile.Terminal(errDown)
		}, reconcile.Config{}, fixed("held"))
		r.Enqueue("resting")
		for i := range 10_100 {
			r.Enqueue(fmt.Sprint(i))
		}
		r.Enqueue("done")
		r.after(0)
		for key, kept := range map[string]bool{"held": true, "resting": true, "done": false, "99": false, "101": true, "10099": true} {
			require.Equal(t, kept, !r.Status(key).Began.IsZero(), key)
		}
	})
}

func TestOneWorkerForAKeyAndNoLostChange(t *testing.T) {
	var busy, desired, actual [8]atomic.Int64
	loop, err := reconcile.New("test", func(_ context.Context, req reconcile.Request[int]) (result, error) {
		defer busy[req.Key].Add(-1)
		assert.EqualValues(t, 1, busy[req.Key].Add(1))
		actual[req.Key].Store(desired[req.Key].Load())
		return result{}, nil
	}, reconcile.Config{Workers: 4})
	require.NoError(t, err)
	var running, writers sync.WaitGroup
	running.Go(func() { assert.NoError(t, loop.Run(t.Context())) })
	t.Cleanup(running.Wait)
	for key := range desired {
		writers.Go(func() {
			for round := range 100 {
				for range round {
					desired[key].Add(1)
					loop.Enqueue(key)
				}
				assert.NoError(t, loop.Idle(t.Context()))
				assert.Equal(t, desired[key].Load(), actual[key].Load())
			}
		})
	}
	writers.Wait()
}

func TestLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		terms := make(chan context.Context)
		var resigned atomic.Int32
		lead := func(ctx context.Context) (context.Context, func(), error) {
			select {
			case term := <-terms:
				if term == nil {
					return nil, nil, errDown
				}
				return term, func() { resigned.Add(1) }, nil
			case <-ctx.Done():
				return nil, nil, ctx.Err()
			}
		}
		t.Cleanup(func() { require.EqualValues(t, 2, resigned.Load(), "stopping resigns") })
		names := []string{"a", "b"}
		r := start(t, func(ctx context.Context, req request) (result, error) {
			if req.Key == "slow" && resigned.Load() == 0 {
				<-ctx.Done()
				time.Sleep(time.Second)
				assert.Zero(t, resigned.Load(), "resigning waits for the workers")
			}
			return result{}, ctx.Err()
		}, reconcile.Config{Lead: lead}, fixed(names...))
		require.ErrorContains(t, r.Idle(briefly(t)), "not the leader")
		terms <- nil
		require.Empty(t, r.after(time.Second))
		require.ErrorIs(t, r.Health(), errDown)
		require.Empty(t, r.after(18*time.Second))
		require.NoError(t, r.Health())

		term, lose := context.WithCancel(context.Background())
		terms <- term
		require.Equal(t, []string{"20s a listed true", "20s b listed true"}, r.after(0))
		r.Enqueue("slow")
		r.after(0)
		lose()
		require.Empty(t, r.after(9*time.Second))
		require.Error(t, r.WaitSynced(briefly(t)))

		names[1] = "c"
		terms <- context.Background()
		require.Equal(t, []string{"30s slow enqueued false", "30s b removed false", "30s a listed true", "30s c listed true"}, r.after(0))
	})
}
