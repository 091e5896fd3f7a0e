// Package restart restarts units and sets through the API, with the permissions of its client.
//
// A restart is a sequence of steps that never wait. The caller repeats Step until nothing is pending, and may also repeat it after an
// error, which restarts nothing twice. No type is safe for concurrent use.
package restart

// Tested in internal/tests/sets.
