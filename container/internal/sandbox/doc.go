// Package sandbox implements the container operations that CRI lacks: it enters and filters a container's network, resizes its /dev/shm,
// and kills a command with its descendants.
//
// It works from the verbose status of the runtime, and needs root on the runtime's machine, which must run Linux. It keeps no state: all
// that it changes is removed with the sandbox, except for a [Guard], which the caller removes.
package sandbox

// Tested in container.
