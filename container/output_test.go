package container

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/container/internal/shares"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// newRun is a run that was not adopted.
type newRun struct{ agentapi.Run }

func (newRun) Adopted() bool          { return false }
func (newRun) MarkLog() (int64, bool) { return 0, true }
func (newRun) ReplayLog(int64)        {}

// runWith returns a run whose runtime has written records after a gap of zero bytes.
func runWith(t *testing.T, log io.Writer, gap int64, records ...string) *run {
	r := &run{engine: &engine{copiers: shares.New(0)}, unit: &unit{log: log}, handle: newRun{}, dir: t.TempDir()}
	f, err := os.Create(filepath.Join(r.dir, liveLog))
	require.NoError(t, err)
	const stamp = "\n2026-01-01T00:00:00Z "
	_, err = f.WriteAt([]byte(stamp+strings.Join(records, stamp)+"\n"), gap)
	require.NoError(t, err)
	require.NoError(t, f.Close())
	return r
}

// copied returns what the unit's log gets of such records.
func copied(t *testing.T, gap int64, records ...string) string {
	var log strings.Builder
	runWith(t, &log, gap, records...).followOutput(t.Context()).finish()
	return log.String()
}

func TestStreamsDoNotSplitLines(t *testing.T) {
	log := copied(t, 0, "stdout P correct-ho", "stderr F warning", "stdout F rse", "stdout P unfinished")
	require.Equal(t, "warning\ncorrect-horse\nunfinished", log)
}

func TestBacklogIsBounded(t *testing.T) {
	require.Regexp(t, `^\n\[output was skipped here.*\]\nlast\n$`, copied(t, 1<<30, "stdout F last"))
}

// slowLog takes a second for each batch.
type slowLog struct{ strings.Builder }

func (l *slowLog) Write(p []byte) (int, error) {
	time.Sleep(time.Second)
	return l.Builder.Write(p)
}

func TestOnlyAStopCutsASlowCopyShort(t *testing.T) {
	line := strings.Repeat("x", 1000)
	records := append(slices.Repeat([]string{"stdout F " + line}, 3000), "stdout F last")
	for _, file := range []string{liveLog, liveLog + ".0"} {
		finish := func(stopAfter time.Duration) string {
			var log slowLog
			synctest.Test(t, func(t *testing.T) {
				r := runWith(t, &log, 0, records...)
				require.NoError(t, os.Rename(filepath.Join(r.dir, liveLog), filepath.Join(r.dir, file)))
				ctx, cancel := context.WithTimeout(t.Context(), stopAfter)
				defer cancel()
				o := r.followOutput(ctx)
				if file == liveLog {
					time.Sleep(3 * time.Second) // so that the exit interrupts a copy
				}
				o.finish()
			})
			return log.String()
		}
		require.True(t, finish(time.Hour) == strings.Repeat(line+"\n", 3000)+"last\n", file)
		for _, stopAfter := range []time.Duration{0, 10 * time.Second} { // before and after the exit
			log := finish(stopAfter)
			require.Less(t, strings.Count(log, line), 1100, file)
			require.Regexp(t, `^\n\[output was skipped here.*\]\nlast\n$`, strings.ReplaceAll(log, line+"\n", ""), file)
		}
	}
}

func TestNamespacesShareTheCopyingOfOutput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, began := &engine{copiers: shares.New(1)}, time.Now()
		finish := func(namespace string) func() {
			r := runWith(t, &slowLog{}, 0, "stdout F line")
			r.engine, r.namespace = e, namespace
			return func() { (&output{run: r, maxBacklog: maxBacklog}).copyFile(t.Context(), liveLog) }
		}
		var busy sync.WaitGroup
		for range 20 {
			busy.Go(finish("busy"))
		}
		synctest.Wait()
		finish("quiet")()
		require.Equal(t, time.Second, time.Since(began))
		busy.Wait()
		require.Equal(t, 10*time.Second, time.Since(began), "two at a time")
	})
}

func TestALogIsReopenedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		r := runWith(t, &log, 0, "stdout F new") // any call of its runtime panics
		require.NoError(t, os.WriteFile(filepath.Join(r.dir, liveLog+".0"), []byte("2026-01-01T00:00:00Z stdout F old\n"), 0o600))
		o := r.followOutput(t.Context())
		time.Sleep(time.Minute)
		o.stop()
		require.Equal(t, "old\nnew\n", log.String())
	})
}
