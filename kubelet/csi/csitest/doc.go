// Package csitest provides a fake Container Storage Interface (CSI) driver for tests. Its volumes are backed by local
// directories and files.
//
//	storage := csitest.New(csitest.Config{Dir: t.TempDir()})
//	node := storage.Node("node-1", map[string]string{"example.com/zone": "a"})
//	stop := csitest.Serve(listener, storage, node) // the Identity, Controller and Node services, as in a deployed driver
//
// [Storage] and [Node] implement the CSI services as ordinary methods, so they can also be called without a socket.
// Several nodes can share one Storage.
//
// # Semantics
//
// The driver follows the CSI specification and is strict where real drivers differ. A call for a volume that already
// has an operation in progress fails with Aborted. A volume must be attached before it is staged, and staged before it
// is published. Detaching a volume that is still mounted on a node succeeds, as it must for lost machines, and is
// recorded; see [Storage.Torn].
//
// Volumes are bind mounts if the process is allowed to mount, and symbolic links otherwise. A block volume is a regular
// file.
//
// # Fault injection
//
// [Storage.SetFault] installs a hook that runs before and after every mutating call and can delay the call, reject it
// or drop its response. [Storage.Calls] returns the log of those calls. The driver's state outlives its server: to
// simulate a driver restart, call the stop function that [Serve] returned, and then serve the same Storage and Node
// again.
package csitest

// Tested in internal/tests/volumes.
