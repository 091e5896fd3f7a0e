// Package files writes files that survive a power cut and removes directory trees without crossing mount points.
//
// All state outside the store is either written with [Replace], in a directory created with [MkdirAll], or is rebuilt by its owner when it
// is missing, empty or corrupt. All recursive removal goes through [RemoveAll]. A test in internal/tests/layers enforces both rules, and
// that no mode depends on the umask.
//
// A file at a path that a user has named is written with [UpdatePath], which keeps links, mounts and permissions.
//
// Windows has no modes. There, a file or directory whose mode gives nothing to the group and to others is created with an access list for
// its owner, SYSTEM and the administrators. Renames and removals wait for other processes to close the file; see [Retry].
//
// The functions are safe for concurrent use, even from several processes.
package files
