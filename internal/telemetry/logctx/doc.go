// Package logctx connects contexts and zap's loggers in both directions: a record can carry the caller's context to a log/slog handler,
// and a context can carry a logger to the application. Package logging reads both.
package logctx
