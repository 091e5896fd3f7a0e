package gateway_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

const usualTime = 20 * time.Millisecond

// call makes a gRPC call without messages, and returns the unit that has served it, or "".
func (f *front) call(target string, patience time.Duration) string {
	ctx, cancel := context.WithTimeout(f.t.Context(), patience)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+target, strings.NewReader("\x00\x00\x00\x00\x00"))
	require.NoError(f.t, err)
	r.Header.Set("Content-Type", "application/grpc")
	response, err := f.Do(r)
	if summarize(response, err) != "200 " || response.Trailer.Get("Grpc-Status") != "0" {
		return ""
	}
	return response.Header.Get("Unit")
}

func endCall(w http.ResponseWriter, status string) {
	w.Header().Set("Content-Type", "application/grpc")
	_ = http.NewResponseController(w).Flush()
	w.Header().Set(http.TrailerPrefix+"Grpc-Status", status)
}

// load makes ten calls a second. It returns how many each unit has served, with the failures under "", and the median of their times.
func (f *front) load(target string, length time.Duration) (served map[string]int, median time.Duration) {
	var (
		calls sync.WaitGroup
		mu    sync.Mutex
		times []time.Duration
	)
	served = map[string]int{}
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		calls.Go(func() {
			began := time.Now()
			unit := f.call(target, 5*time.Second)
			mu.Lock()
			defer mu.Unlock()
			served[unit]++
			times = append(times, time.Since(began))
		})
	}
	calls.Wait()
	slices.Sort(times)
	return served, times[len(times)/2]
}

func forEachKindOfSet(t *testing.T, name string, test func(t *testing.T, s *service, target string, sleepAfter time.Duration)) {
	for set, c := range map[string]struct {
		target     string
		sleepAfter time.Duration
	}{
		"spread":               {target: "pool?h2"},
		"filled":               {target: "pool?concurrency=10"},
		"spread, others sleep": {target: "pool", sleepAfter: 18 * time.Second},
		"filled, others sleep": {target: "pool?h2&concurrency=100", sleepAfter: 18 * time.Second},
	} {
		t.Run(name+", "+set, func(t *testing.T) {
			inService(t, func(t *testing.T, s *service) { test(t, s, c.target, c.sleepAfter) })
		})
	}
}

func TestASetServesWithASickReplica(t *testing.T) {
	testenv.Long(t)
	for reason, misbehave := range map[string]http.HandlerFunc{
		"does not respond": func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		"fails requests":   func(w http.ResponseWriter, _ *http.Request) { endCall(w, "14") },
		"is much slower": func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(10 * usualTime)
			endCall(w, "0")
		},
	} {
		forEachKindOfSet(t, reason, func(t *testing.T, s *service, target string, sleepAfter time.Duration) {
			var sick atomic.Value
			s.handler = func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				if sick.Load() == w.Header().Get("Unit") {
					misbehave(w, r)
					return
				}
				time.Sleep(usualTime)
				endCall(w, "0")
			}
			s.startSet(3, serving(sleepAfter))
			s.Advance(sleepAfter + time.Second)
			core, logs := observer.New(zap.InfoLevel)
			f := s.front(gateway.Config{Logger: zap.New(core), IdleTimeout: time.Minute})
			f.load(target, 2*time.Second)
			victim := f.call(target, time.Second)
			sick.Store(victim)
			f.load(target, 10*time.Second)

			served, median := f.load(target, 30*time.Second)
			require.LessOrEqual(t, served[""], 3, "of 300")
			require.LessOrEqual(t, median, usualTime*3/2)
			entries := logs.FilterMessage("avoiding a unit").All()
			require.Len(t, entries, 1)
			require.Equal(t, "default/"+victim, entries[0].ContextMap()["unit"])
			require.Contains(t, entries[0].ContextMap()["reason"], reason)
			if sleepAfter > 0 {
				require.Equal(t, 2, s.awake())
			}

			sick.Store("")
			served, _ = f.load(target, 25*time.Second)
			require.Greater(t, served[victim], 20)
			require.Equal(t, 1, logs.FilterMessage("no longer avoiding a unit").FilterLevelExact(zap.WarnLevel).Len())
		})
	}
}

func TestLongRequestsAreNoSickness(t *testing.T) {
	testenv.Long(t)
	for _, path := range []string{"/poll", "/stream", "/upload"} {
		forEachKindOfSet(t, path[1:], func(t *testing.T, s *service, target string, sleepAfter time.Duration) {
			s.handler = func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				if r.URL.Path == "/stream" {
					_ = http.NewResponseController(w).Flush()
				}
				if r.URL.Path == "/stream" || r.URL.Path == "/poll" {
					time.Sleep(15 * time.Second)
				}
			}
			s.startSet(3, serving(sleepAfter))
			s.Advance(sleepAfter + time.Second)
			core, logs := observer.New(zap.InfoLevel)
			f := s.front(gateway.Config{Logger: zap.New(core)})
			results := make(chan string, 12)
			for i := range cap(results) {
				for range 5 * (i % 2) { // two long requests follow each other
					require.Equal(t, "200 ", f.get(target))
				}
				body, input := io.Pipe()
				if path == "/upload" {
					time.AfterFunc(15*time.Second, func() { _ = input.Close() })
				} else {
					require.NoError(t, input.Close())
				}
				url := "http://" + strings.Replace(target, "pool", "pool"+path, 1)
				go func() { results <- summarize(f.Post(url, "text/plain", body)) }()
				s.Advance(2 * time.Second)
			}
			require.Empty(t, logs.All())
			if sleepAfter > 0 {
				require.Equal(t, 1, s.awake())
			}
			requireAll(t, cap(results), results, "200")
		})
	}
}

func TestRareRequestsAvoidASickUnit(t *testing.T) {
	testenv.Long(t)
	inService(t, func(t *testing.T, s *service) {
		var sick atomic.Value
		s.handler = func(w http.ResponseWriter, _ *http.Request) {
			if unit := w.Header().Get("Unit"); sick.CompareAndSwap(nil, unit) || sick.Load() == unit {
				w.WriteHeader(http.StatusInternalServerError)
			}
		}
		s.startSet(2, serving(0))
		f := s.front(gateway.Config{})
		var results []string
		for range 6 {
			results = append(results, f.get("pool?concurrency=10"))
			s.Advance(70 * time.Second) // longer than a view is usually kept
		}
		require.Equal(t, "[500  500  500  500  200  200 ]", fmt.Sprint(results))
	})
}
