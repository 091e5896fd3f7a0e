// Package plugins implements kubelet plugin registration. It discovers plugins, such as CSI and DRA drivers, that
// register through a socket in a directory.
//
//	w := plugins.NewWatcher(dir, logger)
//	w.Handle(registration.CSIPlugin, plugins.Handler{Register: ..., Leave: ...})
//	err := w.Scan(ctx) // whenever the directory may have changed
//
// Plugins implement the pluginregistration v1 gRPC service from k8s.io/kubelet. A plugin whose type has no handler is
// ignored, because its socket may be meant for another component.
//
// [Turns] is a per-key lock that callers use to serialize plugin calls for one volume or claim.
//
// # Concurrency
//
// [Watcher] and [Turns] are safe for concurrent use, except that all calls to Handle must precede the first call to
// Scan. Handlers are never called concurrently.
package plugins

// Tested in kubelet.
