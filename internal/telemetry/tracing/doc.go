// Package tracing holds the helpers for the OpenTelemetry API that Keelson's components share. They never use the global TracerProvider or
// propagator, and a nil Tracer costs them one comparison.
//
// A watch has no headers, so a trace reaches a reconcile or a run through the object: the API server records a sampled [Write] in an
// annotation, in the same commit. That follows KEP-5915 and differs from it in two ways. The server owns the annotation, so it has no field
// manager and its key is not the KEP's. And the work that a write causes is its child, not only linked to it, within two bounds that keep a
// trace finite: the write's age, and the number of hops, which are the reconciles and runs between the first request and that write.
package tracing
