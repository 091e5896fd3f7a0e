package clustersim_test

import (
	"context"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

var longestFlag = flag.Duration("longest", 0, "longest delay or outage of a fault; 0 is 1h with -seeds or -budget, and otherwise 1m")

const (
	shortestSpan = time.Second
	longestSpan  = time.Hour
	// quickSpan replaces longestSpan in runs that must be cheap, since the CPU time of a seed grows with its virtual time.
	quickSpan = time.Minute
	// spanBands is the number of equal ratios into which the range is divided. Up to an hour, each is about a factor of two.
	spanBands = 12

	// instant is a window for raceOrSpan in which nothing can react.
	instant = time.Millisecond
	// forever exceeds the virtual time of any seed.
	forever = 30 * 24 * time.Hour
)

// spanLimit returns the longest span of a run with the given flags.
func spanLimit(longest time.Duration, seeds uint64, budget time.Duration) (time.Duration, error) {
	switch {
	case longest == 0 && seeds == 0 && budget == 0:
		return quickSpan, nil
	case longest == 0:
		return longestSpan, nil
	case longest < shortestSpan || longest > longestSpan:
		return 0, fmt.Errorf("-longest is %v, want %v to %v", longest, shortestSpan, longestSpan)
	}
	return longest, nil
}

// spans draws the durations of one seed. It deals the bands like a shuffled deck of cards. So each draw by itself is exactly log-uniform,
// and yet a seed cannot be unlucky: a whole deck adds up to little more than twice longestSpan.
type spans struct {
	longest time.Duration

	mu    sync.Mutex
	rand  *rand.Rand
	bands []int // what is left of the deck
}

func newSpans(seed uint64, longest time.Duration) *spans {
	return &spans{longest: longest, rand: rand.New(rand.NewPCG(seed, math.MaxUint64))}
}

func (s *spans) next() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.bands) == 0 {
		s.bands = s.rand.Perm(spanBands)
	}
	exponent := (float64(s.bands[0]) + s.rand.Float64()) / spanBands
	s.bands = s.bands[1:]
	ratio := float64(s.longest) / float64(shortestSpan)
	return time.Duration(float64(shortestSpan) * math.Pow(ratio, exponent))
}

// span returns the length of a delay or an outage: from a second to an hour (see -longest), evenly by magnitude.
func (s *simulation) span() time.Duration { return s.spans.next() }

// raceOrSpan returns a delay between two steps that can also race: half of the time it is below window, and otherwise it is a span.
func (s *simulation) raceOrSpan(window time.Duration) time.Duration {
	if s.rand.IntN(2) == 0 {
		return upTo(s.rand, window)
	}
	return s.span()
}

// Workloads are busy at both ends of a long sleep of the main goroutine, when faults begin and end, and rest in between. Otherwise, an
// outage of an hour would mostly pile up objects.
const (
	busyAfter  = time.Minute
	busyBefore = 15 * time.Second
)

// lull is the middle of a sleep of the main goroutine. It is empty if the sleep is short.
type lull struct{ from, until time.Time }

// pace is the sleep of a workload. It waits for d, and then for the end of a lull.
func (s *simulation) pace(ctx context.Context, d time.Duration) {
	sleep(ctx, d)
	if l := s.lull.Load(); l != nil && time.Now().After(l.from) && time.Now().Before(l.until) {
		sleep(ctx, time.Until(l.until))
	}
}

func TestSpansAreEvenByMagnitude(t *testing.T) {
	const seedCount = 10000
	for _, longest := range []time.Duration{quickSpan, longestSpan} {
		for _, position := range []int{0, 1, spanBands - 1, spanBands} { // the earlier draws of a seed must not bias a later one
			var tenths [10]int
			for seed := range uint64(seedCount) {
				s := newSpans(seed, longest)
				for range position {
					s.next()
				}
				d := s.next()
				require.True(t, d >= time.Second && d < longest, "seed %d draws %v", seed, d)
				tenths[int(10*math.Log(d.Seconds())/math.Log(longest.Seconds()))]++
			}
			for _, count := range tenths {
				require.InEpsilon(t, seedCount/10, count, 0.12, "draw %d up to %v: %v", position, longest, tenths)
			}
		}
	}
}

func TestSpansOfASeedAreBoundedAndRepeat(t *testing.T) {
	for seed := range uint64(1000) {
		s, replay := newSpans(seed, longestSpan), newSpans(seed, longestSpan)
		var total time.Duration
		for range spanBands {
			d := s.next()
			require.Equal(t, d, replay.next())
			total += d
		}
		require.Less(t, total, 122*time.Minute)
	}
}

func TestSpanLimit(t *testing.T) {
	for _, c := range []struct {
		longest, budget, want time.Duration
		seeds                 uint64
	}{
		{want: time.Minute},
		{seeds: 1, want: time.Hour},
		{budget: time.Second, want: time.Hour},
		{longest: time.Hour, want: time.Hour},
		{longest: time.Second, seeds: 1, want: time.Second},
		{longest: time.Second - 1},
		{longest: time.Hour + 1},
	} {
		got, err := spanLimit(c.longest, c.seeds, c.budget)
		require.Equal(t, c.want, got, "%+v", c)
		require.Equal(t, c.want == 0, err != nil, "%+v: %v", c, err)
	}
}

func TestReplayNamesTheSpanLimit(t *testing.T) {
	s := &simulation{seed: 7, spans: newSpans(7, quickSpan)}
	require.Contains(t, s.report(), " -seed 7 -seeds 1 -longest 1m0s ")
}

func TestWorkloadsRestDuringALongSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &simulation{ctx: t.Context(), counts: map[string]int{}}
		start := time.Now()
		go s.sleep(time.Hour)
		s.pace(s.ctx, busyAfter)
		require.Equal(t, busyAfter, time.Since(start))
		s.pace(s.ctx, time.Second)
		require.Equal(t, time.Hour-busyBefore, time.Since(start))
		s.pace(s.ctx, time.Second)
		require.Equal(t, time.Hour-busyBefore+time.Second, time.Since(start))
		require.Positive(t, s.counted(steps), "the watchdog must see progress")
	})
}
