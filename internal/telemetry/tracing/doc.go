// Package tracing is what Keelson's components share of the OpenTelemetry API. They never use the global TracerProvider or
// propagator, and a nil Tracer costs them one comparison.
package tracing
