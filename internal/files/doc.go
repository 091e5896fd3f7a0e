// Package files writes files that survive a power cut and removes directory trees without crossing mount points.
//
// All state outside the store is either written with [Replace], in a directory made with [MkdirAll], or is rebuilt by its
// owner when it is missing, empty or corrupt. All recursive removal goes through [RemoveAll]. A test in internal/tests/layers
// enforces both rules, and that no mode depends on the umask.
//
// The functions are safe for concurrent use, also from several processes.
package files
