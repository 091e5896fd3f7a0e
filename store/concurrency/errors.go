package concurrency

import "errors"

// Sentinel errors. Methods wrap them in a [store.Error] that names the lock or election. Context errors are returned
// unwrapped.
var (
	// ErrSessionEnded means that the session was closed or has expired, and has lost its locks and leaderships. Start
	// over with a new session.
	ErrSessionEnded = errors.New("session has ended")
	// ErrLocked means that the lock is already held.
	ErrLocked = errors.New("the lock is already held")
	// ErrNotOwner means that this Mutex does not hold the lock, or that this Election is not the leader, because it
	// either lost or never acquired ownership.
	ErrNotOwner = errors.New("not the owner")
	// ErrNoLeader means that the election has no leader.
	ErrNoLeader = errors.New("the election has no leader")
)
