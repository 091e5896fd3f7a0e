package unitlog

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/unit/logstream"
)

func TestTimesAndRunsOutlastSegmentsAndRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, store := t.TempDir(), NewStore(healthyDisk{}, 1<<30)
		l := store.Open(dir, 1<<30, zap.NewNop())
		write := func(texts ...string) {
			for _, text := range texts {
				time.Sleep(time.Second)
				_, _ = l.Write([]byte(text))
			}
		}
		write(strings.Repeat("x", segmentBytes-3))
		l.BeginRun()
		write("a\nb\nc", "\xff\r\nd\n", "lost\n", "too\n")
		l.Close()
		require.NoError(t, os.Truncate(filepath.Join(dir, "log.1"), 7), "as by a loss of power")
		l = store.Open(dir, 1<<30, zap.NewNop())
		write("eeee\nf")
		l.Close()

		tail, err := l.Tail(100, true)
		require.NoError(t, err)
		require.Equal(t, "a\nb\nc\xff\r\nd\neeee\nf", string(tail.Text))
		var live, saved strings.Builder
		options := logstream.Options{TailBytes: int64(len(tail.Text)), Timestamps: true}
		require.NoError(t, l.CopyTo(t.Context(), &logstream.Writer{To: &live, Options: options}, nil))
		require.NoError(t, tail.CopyTo(&logstream.Writer{To: &saved, Options: options}))
		require.Equal(t, live.String(), saved.String())
		seconds := strings.NewReplacer("2000-01-01T00:00:0", "", ".000Z", "")
		require.Equal(t, "2 a\n2 b\n2 c\xff\r\n3 d\n6 eeee\n6 f", seconds.Replace(live.String()))
		store.Forget(dir)
		require.Zero(t, store.used.Load())
	})
}
