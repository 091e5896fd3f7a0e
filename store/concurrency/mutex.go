package concurrency

import "context"

// Mutex is a distributed lock shared by all sessions of a store. Waiters acquire it in the order of the revisions at
// which they requested it.
type Mutex struct{ place }

// NewMutex returns a handle for the named lock in session s. It does not contact the store.
func NewMutex(s *Session, name string) *Mutex { return &Mutex{newPlace(s, name)} }

// Lock blocks until the lock is acquired. The lock is not reentrant: goroutines that share a session also exclude each
// other, and a locked Mutex cannot be locked again until it is unlocked. If ctx is done first, Lock leaves the queue of
// waiters. It returns [ErrNotOwner] if its key is deleted while it waits, and [ErrSessionEnded] if its lease is revoked.
func (m *Mutex) Lock(ctx context.Context) error { return m.fail(ctx, "lock", m.enter(ctx, "", false)) }

// TryLock acquires the lock if it is free, and returns [ErrLocked] otherwise.
func (m *Mutex) TryLock(ctx context.Context) error {
	return m.fail(ctx, "trylock", m.enter(ctx, "", true))
}

// Unlock releases the lock. If ctx is done first, the release still completes in the background. [ErrSessionEnded] and
// [ErrNotOwner] mean that the lock had already been lost; in that case Unlock releases nothing, and never affects a
// later holder.
func (m *Mutex) Unlock(ctx context.Context) error { return m.fail(ctx, "unlock", m.leave(ctx)) }
