package unitlog

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/unit/logstream"
)

type healthyDisk struct{}

func (healthyDisk) Write(write func() error) error { return write() }
func (healthyDisk) Full() bool                     { return false }

// Whatever is discarded, and across restarts, each log is the end of what was written, and says how much is missing.
func TestLogsAreBoundedInTotal(t *testing.T) {
	const limit = 6 << 20
	root, random := t.TempDir(), rand.New(rand.NewPCG(1, 2))
	var written [3][]byte
	for range 3 {
		store := NewStore(healthyDisk{}, limit)
		var logs [len(written)]*Log
		for i := range logs {
			dir := filepath.Join(root, fmt.Sprint(i))
			require.NoError(t, os.MkdirAll(dir, 0o700))
			logs[i] = store.Open(dir, 64<<20, zap.NewNop())
		}
		for step := range 20 {
			i := random.IntN(len(logs))
			data := bytes.Repeat([]byte{byte('a' + step)}, 1+random.IntN(1<<20)*i)
			written[i] = append(written[i], data...)
			_, _ = logs[i].Write(data)
			paths, err := filepath.Glob(filepath.Join(root, "*", "*"))
			require.NoError(t, err)
			var used int64
			for _, path := range paths {
				info, err := os.Stat(path)
				require.NoError(t, err)
				used += info.Size()
			}
			require.LessOrEqual(t, used, int64(limit))
			require.Equal(t, used, store.used.Load())
		}
		require.Zero(t, logs[0].start, "the quiet unit has lost output")
		for i, l := range logs {
			l.Close()
			var got strings.Builder
			require.NoError(t, l.CopyTo(t.Context(), &logstream.Writer{To: &got, Options: logstream.Options{TailBytes: -1}}, nil))
			want := string(written[i][l.start:])
			if l.start > 0 {
				want = fmt.Sprintf("[%d bytes of output are no longer available]\n", l.start) + want
			}
			require.True(t, want == got.String(), "log %d begins with %.60q", i, got.String())
		}
	}
}
