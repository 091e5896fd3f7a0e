package cmdline

import (
	"context"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"go.uber.org/zap"
)

// Signals are caught and dropped here, never ignored: a child process would inherit that, and a shell cannot undo it.

// WithSignals returns a context that SIGINT and SIGTERM cancel, unless the caller has made its own cancelable.
func WithSignals(ctx context.Context) (_ context.Context, stop func()) {
	if ctx.Done() != nil {
		return ctx, func() {}
	}
	ctx, stop = signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	// A later signal ends the process, unless withShutdown handles it.
	context.AfterFunc(ctx, func() { time.AfterFunc(repeatWindow, stop) })
	return context.WithValue(ctx, firstSignalKey{}, ctx.Done()), stop
}

// firstSignalKey is the key of a channel that the first signal closes.
type firstSignalKey struct{}

// surviveBrokenPipes makes a write to standard output or error fail once its reader has exited, instead of ending the process. That lasts
// until the process exits, since the command's error is printed after it has returned.
func surviveBrokenPipes() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }

// SurviveHangups keeps SIGHUP from ending the process until release is called. The application's own handlers still get the signal.
func SurviveHangups(log *zap.Logger) (release func()) {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	var logging sync.WaitGroup
	logging.Go(func() {
		for range hangups {
			log.Warn("received SIGHUP: the process keeps running; SIGTERM stops it")
		}
	})
	return func() {
		signal.Stop(hangups)
		close(hangups)
		logging.Wait()
	}
}
