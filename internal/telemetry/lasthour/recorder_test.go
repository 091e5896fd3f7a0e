package lasthour

import (
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func midnight() time.Time { return time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC) }

func TestAgainstSamples(t *testing.T) {
	var r Recorder
	gauge, counter := Key{Namespace: "a", Name: "gauge"}, Key{Namespace: "a", Name: "counter"}
	r.Add(gauge, 7, midnight())
	r.Count(counter, 1, midnight())
	r.Start(midnight())
	random, value := rand.New(rand.NewPCG(1, 2)), 7
	var values, counts []int
	for minute := range 400 {
		now, count := midnight().Add(time.Duration(minute)*Step+time.Second), 0
		if quiet := minute > 150 && minute < 250; !quiet {
			delta := random.IntN(5) - 2
			value, count = value+delta, random.IntN(3)
			r.Add(gauge, delta, now)
			r.Add(Key{Namespace: "b", Name: "gauge"}, 1, now)
			r.Add(Key{Namespace: "b", Name: "gauge"}, -1, now)
			r.Count(counter, count, now)
		}
		values, counts = append(values, value), append(counts, count)
		n := min(len(values), Steps)
		require.Equal(t, values[len(values)-n:], new(r.Gauge(gauge, now))[Steps-n:])
		require.Equal(t, counts[len(counts)-n:], new(r.Counter(counter, now))[Steps-n:])
		require.Equal(t, r.Gauge(gauge, now), r.Gauge(Key{Name: "gauge"}, now), "the sum")
		require.False(t, r.Since().After(midnight().Add(time.Duration(minute+1-n)*Step)))
		require.LessOrEqual(t, len(r.steps), Steps)
	}
}

func TestTooManyChangesShortenTheHistory(t *testing.T) {
	var r Recorder
	r.Start(midnight())
	r.Add(Key{Name: "first"}, 1, midnight())
	later := midnight().Add(5 * Step)
	for i := range maxChanges - 1 {
		r.Count(Key{Name: strconv.Itoa(i)}, 1, later)
	}
	require.Equal(t, midnight(), r.Since())
	r.Count(Key{Name: "one more"}, 1, later)
	require.Equal(t, midnight().Add(Step), r.Since())
	require.Equal(t, maxChanges, r.changes)
	require.Equal(t, 1, r.Gauge(Key{Name: "first"}, later)[Steps-1])
}

func TestClockIsSetBack(t *testing.T) {
	var r Recorder
	key := Key{Name: "gauge"}
	r.Start(midnight())
	r.Add(key, 1, midnight().Add(time.Hour))
	r.Add(key, 1, midnight())
	require.Equal(t, []int{0, 2}, new(r.Gauge(key, midnight()))[Steps-2:])
}
