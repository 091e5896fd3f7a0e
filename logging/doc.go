// Package logging connects Keelson, which logs through zap, to an application that uses log/slog:
//
//	controlplane.Config{Logger: logging.FromSlog(slog.Default())}
//
// In the other direction, [FromContext] gives a reconcile or a unit's run the configured logger:
//
//	logging.FromContext(ctx).Info("created the bucket", "region", region)
//
// See docs/logging.md.
package logging
