package files

import (
	"errors"
	"os"
)

// ErrLocked means that another caller of [Lock], in any process, holds the lock.
var ErrLocked = errors.New("locked")

// Lock locks an open file or directory, without waiting, until unlock is called or the process exits. It takes ownership of f, which unlock
// or an error closes. For a directory on Windows, and on a file system without locks, it succeeds and has no effect.
func Lock(f *os.File) (unlock func(), err error) {
	if !tryLock(f) {
		_ = f.Close()
		return nil, ErrLocked
	}
	return func() {
		release(f) // closing is not enough: a child that has not called exec yet shares the descriptor
		_ = f.Close()
	}, nil
}
