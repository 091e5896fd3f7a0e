//go:build unix

package sets_test

import (
	"context"
	"flag"
	"io"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
)

var arraySize = flag.Int("array-size", 1500, "the completions of TestLargeArray")

// TestLargeArray runs an array on real agents. It counts the calls of Needs, which each plan makes for each unit, to show that the last
// indexes cost no more than the first. The CPU time that it logs includes the agents.
func TestLargeArray(t *testing.T) {
	testenv.Long(t)
	const parallelism, kept = 100, 32
	var calls, statusWrites, unitWrites, archived atomic.Int64
	measure := func(cfg *controlplane.Config) {
		cfg.Agents[0].Runs[0] = agent.Units[*server]{
			Kind: servers, Sets: sets.Kind(), ExpireAfter: time.Hour,
			Needs: func(s *server) agent.Needs {
				calls.Add(1)
				return needsOf(s)
			},
			Archive: func(context.Context, *server, io.Reader) error {
				archived.Add(1)
				return nil
			},
		}
		cfg.Admission = []admission.Plugin{{Name: "Count", Validate: func(_ context.Context, r *admission.Request) error {
			if r.Kind.Is(sets.Kind()) {
				statusWrites.Add(1)
			} else if r.Kind.Is(servers.Kind()) {
				unitWrites.Add(1)
			}
			return nil
		}}}
	}
	inFarm(t, func(t *testing.T, f *farm) {
		b, size := newBatch(f), *arraySize
		b.behave = func(index, _ int) (time.Duration, error) {
			return time.Second + time.Duration(index*37%1000)*time.Millisecond, nil
		}
		for i := range 4 {
			b.addWorker("host-"+strconv.Itoa(i), parallelism/4)
		}
		begun, cpuBefore := time.Now(), usedCPU(t)
		b.start(int32(size), parallelism)
		var mostUnits int
		var firstHalf int64
		for complete := false; !complete; {
			b.Advance(time.Second)
			s, err := client.For(b.Client(), sets).Get(t.Context(), "default", "web")
			require.NoError(t, err)
			complete, mostUnits = meta.IsStatusConditionTrue(s.Status.Conditions, "Complete"), max(mostUnits, len(b.servers()))
			if firstHalf == 0 && int(s.Status.Array.Succeeded) >= size/2 {
				firstHalf = calls.Load()
			}
			require.Less(t, len(s.Status.Array.SucceededIndexes), 14*(parallelism+1))
		}
		b.Advance(5 * time.Second)
		require.Len(t, b.servers(), kept)
		t.Logf("%d indexes, each: %s of CPU, %.1f writes of its unit, %.3f of the set; at most %d units; %d and %d calls of Needs by half",
			size, (usedCPU(t)-cpuBefore)/time.Duration(size), float64(unitWrites.Load())/float64(size),
			float64(statusWrites.Load())/float64(size), mostUnits, firstHalf, calls.Load()-firstHalf)
		require.Len(t, b.runs, size)
		for index, runs := range b.runs {
			require.Equal(t, 1, runs, index)
		}
		require.GreaterOrEqual(t, archived.Load(), int64(size))
		require.LessOrEqual(t, b.width, parallelism)
		require.Less(t, mostUnits, 3*parallelism+kept)
		require.Less(t, calls.Load()-firstHalf, firstHalf*5/4)
		require.Less(t, float64(statusWrites.Load()), 2*time.Since(begun).Seconds())
	}, measure)
}

// TestArrayWaitsForItsArchive has more units succeed than an array keeps.
func TestArrayWaitsForItsArchive(t *testing.T) {
	testenv.Long(t)
	var works atomic.Bool
	archive := func(ctx context.Context, _ *server, _ io.Reader) error {
		for !works.Load() && ctx.Err() == nil {
			time.Sleep(time.Second)
		}
		return ctx.Err()
	}
	inFarm(t, func(t *testing.T, f *farm) {
		b := newBatch(f)
		b.addWorker("a", 100)
		b.start(1300, 100)
		b.awaitText("1100 of 1300 indexes have succeeded; no further index starts until finished units have been archived and deleted")
		works.Store(true)
		b.await("Complete")
	}, archiving(time.Hour, archive))
}

func usedCPU(t *testing.T) time.Duration {
	var usage syscall.Rusage
	require.NoError(t, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
