package logging

import (
	"context"
	"log/slog"
	"runtime"
	"slices"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
)

// zapHandler writes slog's records to a zap logger. It must follow a handler, which resolves values and inlines groups without a key.
type zapHandler struct {
	core    zapcore.Core
	name    string
	pending []zap.Field // the namespaces of groups that have no attribute yet, and are omitted unless they get one
}

// zapLevel rounds down to debug, info, warn or error.
func zapLevel(level slog.Level) zapcore.Level {
	return zapcore.Level(min(max(level, slog.LevelDebug), slog.LevelError) >> 2)
}

func (h zapHandler) Enabled(_ context.Context, level slog.Level) bool {
	return h.core.Enabled(zapLevel(level))
}

func (h zapHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	if added := zapFields(attrs); len(added) > 0 {
		h.core, h.pending = h.core.With(slices.Concat(h.pending, added)), nil
	}
	return h
}

func (h zapHandler) WithGroup(name string) slog.Handler {
	h.pending = append(slices.Clip(h.pending), zap.Namespace(name))
	return h
}

func (h zapHandler) Handle(ctx context.Context, record slog.Record) error {
	entry := zapcore.Entry{Level: zapLevel(record.Level), Time: record.Time, LoggerName: h.name, Message: record.Message}
	checked := h.core.Check(entry, nil)
	if checked == nil {
		return nil
	}

	if record.PC != 0 {
		frame, _ := runtime.CallersFrames([]uintptr{record.PC}).Next()
		checked.Caller = zapcore.EntryCaller{Defined: true, PC: record.PC, File: frame.File, Line: frame.Line, Function: frame.Function}
	}
	fields := zapFields(slices.Collect(record.Attrs))
	if len(fields) > 0 {
		fields = slices.Concat(h.pending, fields)
	}
	checked.Write(append(fields, logctx.Field(ctx))...)
	return nil
}

func zapFields(attrs []slog.Attr) (fields []zap.Field) {
	for _, attr := range attrs {
		if attr.Value.Kind() != slog.KindGroup {
			fields = append(fields, zap.Any(attr.Key, attr.Value.Any()))
		} else if members := zapFields(attr.Value.Group()); len(members) > 0 {
			fields = append(fields, zap.Dict(attr.Key, members...))
		}
	}
	return fields
}
