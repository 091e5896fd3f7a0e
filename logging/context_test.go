package logging_test

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"log/slog"
	"testing"
	"testing/slogtest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
	"github.com/keelson-dev/keelson/logging"
)

type tenantKey struct{}

func ofTenant(name string) context.Context {
	return context.WithValue(context.Background(), tenantKey{}, name)
}

// tenantHandler logs the tenant of a record's context, as a host's handler does with a span.
type tenantHandler struct{ slog.Handler }

func (h tenantHandler) Handle(ctx context.Context, r slog.Record) error {
	if tenant, ok := ctx.Value(tenantKey{}).(string); ok {
		r.Add("tenant", tenant)
	}
	return h.Handler.Handle(ctx, r)
}

func (h tenantHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return tenantHandler{h.Handler.WithAttrs(attrs)}
}

func textLogger(out *bytes.Buffer) *zap.Logger {
	return logging.FromSlog(slog.New(tenantHandler{slog.NewTextHandler(out, &slog.HandlerOptions{ReplaceAttr: withoutTime})}))
}

func zapLogger(out *bytes.Buffer, newEncoder func(zapcore.EncoderConfig) zapcore.Encoder) *zap.Logger {
	cfg := zap.NewProductionEncoderConfig()
	cfg.TimeKey, cfg.CallerKey = "", ""
	return zap.New(zapcore.NewCore(newEncoder(cfg), zapcore.AddSync(out), zap.InfoLevel))
}

func inScope(ctx context.Context, log *zap.Logger, keys ...string) context.Context {
	return logctx.WithScope(ctx, func() (*zap.Logger, []string) { return log, keys })
}

func TestRecordsHaveTheContext(t *testing.T) {
	var out bytes.Buffer
	log := textLogger(&out)
	log.Info("none")
	log.Info("call", logctx.Field(ofTenant("a")))
	bound := log.With(logctx.Field(ofTenant("b"))).With(zap.Int("n", 1))
	bound.Info("with")
	bound.Info("both", logctx.Field(ofTenant("c")))

	own := logging.FromContext(inScope(ofTenant("d"), bound.Named("api")))
	own.Info("scope")
	own.InfoContext(ofTenant("e"), "given")
	own.Log(ofTenant("e"), slog.LevelInfo+2, "notice")
	require.Equal(t, `level=INFO msg=none
level=INFO msg=call tenant=a
level=INFO msg=with n=1 tenant=b
level=INFO msg=both n=1 tenant=c
level=INFO msg=scope n=1 logger=api tenant=d
level=INFO msg=given n=1 logger=api tenant=e
level=INFO+2 msg=notice n=1 logger=api tenant=e
`, out.String())
}

func TestEncodersPrintNoContext(t *testing.T) {
	for _, newEncoder := range []func(zapcore.EncoderConfig) zapcore.Encoder{zapcore.NewJSONEncoder, zapcore.NewConsoleEncoder} {
		var plain, with bytes.Buffer
		zapLogger(&plain, newEncoder).Info("hello")
		zapLogger(&with, newEncoder).With(logctx.Field(ofTenant("a"))).Info("hello", logctx.Field(ofTenant("b")))
		require.Equal(t, plain.String(), with.String())
	}
}

func TestKeysAreUnique(t *testing.T) {
	var out bytes.Buffer
	log := textLogger(&out)
	log.Info("reserved", zap.Int("time", 1), zap.Int("level", 2), zap.Int("msg", 3), zap.Int("source", 4))
	log.Named("store").Info("name", zap.String("logger", "raft"))

	peer := log.With(zap.String("peer", "a"), zap.Int("time", 1))
	peer.Info("same", zap.String("peer", "a"))
	peer.With(zap.String("peer", "b")).Info("others", zap.String("peer", "c"), zap.String("peer_2", "d"), zap.Int("time", 2))
	peer.Info("lists", zap.Ints("n", []int{1}), zap.Ints("n", []int{2}))
	peer.Info("group", zap.Namespace("peer"), zap.Int("msg", 1), zap.Int("msg", 2))
	logging.FromContext(inScope(t.Context(), peer)).With(slog.Group("", "peer", "b")).WithGroup("level").Info("own", "peer", "c")
	require.Equal(t, `level=INFO msg=reserved time_2=1 level_2=2 msg_2=3 source_2=4
level=INFO msg=name logger=store logger_2=raft
level=INFO msg=same peer=a time_2=1
level=INFO msg=others peer=a time_2=1 peer_2=b peer_3=c peer_2_2=d time_3=2
level=INFO msg=lists peer=a time_2=1 n=[1] n_2=[2]
level=INFO msg=group peer=a time_2=1 peer_2.msg=1 peer_2.msg_2=2
level=INFO msg=own peer=a time_2=1 peer_2=b level_2.peer=c
`, out.String())
}

func TestFromContextWritesToZap(t *testing.T) {
	var out bytes.Buffer
	log := zapLogger(&out, zapcore.NewJSONEncoder).Named("controller").With(zap.String("key", "default/a"))
	own := logging.FromContext(inScope(t.Context(), log, "key"))
	own.Debug("hidden")
	own.Log(t.Context(), slog.LevelInfo-1, "hidden")
	own.Warn("slow", "key", "b", "msg", "c", "error", errors.New("disk"), "after", time.Second)
	own.Log(t.Context(), slog.LevelError+100, "no panic")
	require.Equal(t, `{"level":"warn","logger":"controller","msg":"slow","key":"default/a","key_2":"b","msg_2":"c","error":"disk","after":1}
{"level":"error","logger":"controller","msg":"no panic","key":"default/a"}
`, out.String())
}

func TestFromContextWithoutScope(t *testing.T) {
	var out bytes.Buffer
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(tenantHandler{slog.NewTextHandler(&out, &slog.HandlerOptions{ReplaceAttr: withoutTime})}))
	logging.FromContext(ofTenant("a")).Info("hello")
	require.Equal(t, "level=INFO msg=hello tenant=a\n", out.String())
}

func TestHandlersKeepTheRulesOfSlog(t *testing.T) {
	var out bytes.Buffer
	encoder := zapcore.NewJSONEncoder(zapcore.EncoderConfig{
		TimeKey: "time", LevelKey: "level", MessageKey: "msg",
		EncodeTime: zapcore.EpochTimeEncoder, EncodeLevel: zapcore.CapitalLevelEncoder,
	})
	for name, log := range map[string]*zap.Logger{
		"slog": logging.FromSlog(slog.New(slog.NewJSONHandler(&out, nil))),
		"zap":  zap.New(zapcore.NewCore(encoder, zapcore.AddSync(&out), zap.InfoLevel)),
	} {
		t.Run(name, func(t *testing.T) {
			slogtest.Run(t, func(t *testing.T) slog.Handler {
				out.Reset()
				return logging.FromContext(inScope(t.Context(), log)).Handler()
			}, func(t *testing.T) (record map[string]any) {
				require.NoError(t, json.Unmarshal(out.Bytes(), &record))
				return record
			})
		})
	}
}
