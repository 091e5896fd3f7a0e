// Package logging connects Keelson, which logs through zap, to an application that uses log/slog:
//
//	controlplane.Config{Logger: logging.FromSlog(slog.Default())}
//
// See docs/logging.md.
package logging
