package logging_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/logging"
	"github.com/keelson-dev/keelson/reconcile"
)

func withoutTime(_ []string, a slog.Attr) slog.Attr {
	if a.Key == slog.TimeKey {
		return slog.Attr{}
	}
	return a
}

func ExampleFromContext() {
	handler := slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{ReplaceAttr: withoutTime})
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	// The functions of controller.Define and of an agent.Runner get their logger in the same way.
	loop, err := reconcile.New("buckets", func(ctx context.Context, _ reconcile.Request[string]) (reconcile.Result, error) {
		logging.FromContext(ctx).Info("created the bucket", "region", "eu")
		stop()
		return reconcile.Result{}, nil
	}, reconcile.Config{Logger: logging.FromSlog(slog.New(handler))})
	if err != nil {
		panic(err)
	}
	loop.Enqueue("photos")
	if err := loop.Run(ctx); err != nil {
		panic(err)
	}
	// Output: level=INFO msg="created the bucket" controller=buckets key=photos region=eu
}

func ExampleFromSlog() {
	handler := slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{ReplaceAttr: withoutTime})
	logger := logging.FromSlog(slog.New(handler)) // for Config.Logger
	logger.Named("store").Info("took a snapshot", zap.Int("revision", 7))
	// Output: level=INFO msg="took a snapshot" logger=store revision=7
}

func TestFromSlog(t *testing.T) {
	var out bytes.Buffer
	handler := slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelWarn, ReplaceAttr: withoutTime})
	logger := logging.FromSlog(slog.New(handler)).With(zap.Int("n", 1))
	logger.Info("hidden")
	logger.Named("api").Warn("slow", zap.Error(errors.New("disk")), zap.Error(nil), zap.Duration("after", time.Second))
	logger.Error("failed", zap.Strings("peers", []string{"a", "b"}), zap.Namespace("request"), zap.String("verb", "get"))
	logger.DPanic("impossible")
	require.Equal(t, `level=WARN msg=slow n=1 logger=api error=disk after=1s
level=ERROR msg=failed n=1 peers="[a b]" request.verb=get
level=ERROR msg=impossible n=1
`, out.String())
}

func TestNamespaceStaysOpen(t *testing.T) {
	var out bytes.Buffer
	logger := logging.FromSlog(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{ReplaceAttr: withoutTime})))
	logger.With(zap.Namespace("app")).Info("empty", zap.Int("n", 1))
	logger.With(zap.Int("n", 1), zap.Namespace("a"), zap.Int("n", 2), zap.Namespace("b")).With(zap.Int("n", 3)).Info("deep", zap.Int("m", 4))
	require.Equal(t, `level=INFO msg=empty app.n=1
level=INFO msg=deep n=1 a.n=2 a.b.n=3 a.b.m=4
`, out.String())
}

func TestSourceIsTheCaller(t *testing.T) {
	var out bytes.Buffer
	logging.FromSlog(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{AddSource: true}))).Info("here")
	require.Contains(t, out.String(), "slog_test.go:")
}
