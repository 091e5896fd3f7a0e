package manual_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// The code of docs/logging.md.

type slogCore struct{ *slog.Logger }

func (c slogCore) Enabled(l zapcore.Level) bool {
	return c.Logger.Enabled(context.Background(), slog.Level(4*l))
}

func (c slogCore) With(fields []zap.Field) zapcore.Core {
	for _, f := range fields {
		values := zapcore.NewMapObjectEncoder()
		f.AddTo(values)
		for key, value := range values.Fields {
			c.Logger = c.Logger.With(key, value)
		}
	}
	return c
}

func (c slogCore) Check(e zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	return checked.AddCore(e, c)
}

func (c slogCore) Write(e zapcore.Entry, fields []zap.Field) error {
	c.With(fields).(slogCore).Log(context.Background(), slog.Level(4*e.Level), e.Message, "logger", e.LoggerName)
	return nil
}

func (slogCore) Sync() error { return nil }

func TestSlog(t *testing.T) {
	var out bytes.Buffer
	handler := slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelWarn})
	logger := zap.New(slogCore{slog.New(handler)}).Named("api").With(zap.Int("n", 1))
	logger.Info("hidden")
	logger.Warn("slow", zap.Error(errors.New("disk")))
	logger.Error("failed")
	require.Regexp(t, `^time=\S+ level=WARN msg=slow n=1 error=disk logger=api\ntime=\S+ level=ERROR msg=failed n=1 logger=api\n$`, out.String())
}
