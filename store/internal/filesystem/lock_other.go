//go:build !linux && !darwin

package filesystem

import (
	"os"
	"time"
)

// LockToRead does nothing: on systems where a lock blocks other readers, the read itself fails.
func LockToRead(*os.File, time.Duration) error { return nil }
