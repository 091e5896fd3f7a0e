// Package tracing holds the helpers for the OpenTelemetry API that Keelson's components share. They never use the global TracerProvider or
// propagator, and a nil Tracer costs them one comparison.
package tracing
