package logging

import (
	"context"
	"log/slog"
	"maps"
	"slices"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
)

// FromSlog returns a logger that writes to logger's handler, which also decides the level. A component's name, such as "store", is in the
// attribute "logger". A nil logger means slog.Default().
//
// The handler gets the context of the request, reconcile or run that a record is about. A key that slog reserves, or that the record
// already has with another value, gets a number: time becomes time_2.
func FromSlog(logger *slog.Logger) *zap.Logger {
	if logger == nil {
		logger = slog.Default()
	}
	return zap.New(slogCore{newHandler(context.Background(), logger.Handler())}, zap.AddCaller())
}

// nameKey is the key of a logger's name.
const nameKey = "logger"

type slogCore struct{ handler handler }

// slogLevel maps debug, info, warn and error, which are one apart in zap and four apart in slog.
func slogLevel(level zapcore.Level) slog.Level {
	return slog.Level(4 * int(min(level, zapcore.ErrorLevel)))
}

func (c slogCore) Enabled(level zapcore.Level) bool {
	return c.handler.Enabled(context.Background(), slogLevel(level))
}

func (c slogCore) With(fields []zap.Field) zapcore.Core {
	c.handler.ctx = c.handler.orOwn(logctx.Of(fields))

	// A namespace stays open for the fields of later calls.
	at := slices.IndexFunc(fields, func(field zap.Field) bool { return field.Type == zapcore.NamespaceType })
	if at < 0 {
		return slogCore{c.handler.with(attributes(fields))}
	}
	return slogCore{c.handler.with(attributes(fields[:at])).withGroup(fields[at].Key)}.With(fields[at+1:])
}

func (c slogCore) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if !c.Enabled(entry.Level) {
		return checked
	}
	return checked.AddCore(entry, c)
}

func (c slogCore) Write(entry zapcore.Entry, fields []zap.Field) error {
	record := slog.NewRecord(entry.Time, slogLevel(entry.Level), entry.Message, entry.Caller.PC)
	if entry.LoggerName != "" {
		record.AddAttrs(slog.String(nameKey, entry.LoggerName))
	}
	record.AddAttrs(attributes(fields)...)
	return c.handler.Handle(logctx.Of(fields), record)
}

func (slogCore) Sync() error { return nil }

// attributes converts fields, preserving their order and keeping errors as errors.
func attributes(fields []zap.Field) []slog.Attr {
	attrs := make([]slog.Attr, 0, len(fields))
	for i, field := range fields {
		switch field.Type {
		case zapcore.NamespaceType:
			return append(attrs, slog.GroupAttrs(field.Key, attributes(fields[i+1:])...))
		case zapcore.SkipType:
		case zapcore.ErrorType:
			attrs = append(attrs, slog.Any(field.Key, field.Interface))
		default:
			values := zapcore.NewMapObjectEncoder()
			field.AddTo(values)
			for _, key := range slices.Sorted(maps.Keys(values.Fields)) { // an inlined object has several
				attrs = append(attrs, slog.Any(key, values.Fields[key]))
			}
		}
	}
	return attrs
}
