package logging

import (
	"context"
	"log/slog"

	"github.com/keelson-dev/keelson/internal/telemetry/logctx"
)

// FromContext returns the logger for the context of a reconcile, or of a function of an agent.Runner. It writes to the Logger of the
// control plane, manager, loop or agent, so it discards its records if that is nil. They have the attributes controller and key, or the
// unit's kind with its name, such as job=default/build. For any other context, it writes to slog.Default().
//
// Methods without a context, such as Info, pass ctx to the handler. Keys are unique, as with [FromSlog].
func FromContext(ctx context.Context) *slog.Logger {
	scope := logctx.ScopeOf(ctx)
	if scope == nil {
		return slog.New(newHandler(ctx, slog.Default().Handler()))
	}
	log, given := scope()

	// The application's own handler gets its levels and values as they are, without a detour through zap.
	if core, ok := log.Core().(slogCore); ok {
		h := core.handler
		h.ctx = ctx
		if log.Name() != "" {
			h = h.with([]slog.Attr{slog.String(nameKey, log.Name())})
		}
		return slog.New(h)
	}

	used := append(reserved("ts", "level", "msg", "caller", nameKey), reserved(given...)...) // those of zap's production encoder
	return slog.New(handler{next: zapHandler{core: log.Core(), name: log.Name()}, ctx: ctx, used: used})
}
