package plane

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// stuckLog blocks flushes until it is released.
type stuckLog struct {
	io.Writer
	released chan struct{}
}

func (l stuckLog) Sync() error { <-l.released; return nil }

func TestLogCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := stuckLog{io.Discard, make(chan struct{})}
		check := &logCheck{log: zap.New(zapcore.NewCore(zapcore.NewJSONEncoder(zapcore.EncoderConfig{}), out, zap.InfoLevel))}
		require.NoError(t, check.run(t.Context()))
		time.Sleep(3 * time.Minute)
		require.ErrorContains(t, check.run(t.Context()), "blocked")
		close(out.released)
		synctest.Wait()
		require.NoError(t, check.run(t.Context()))
	})
}
