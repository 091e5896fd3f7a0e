//go:build !windows

package filesystem

import (
	"errors"
	"syscall"
)

// Full reports whether an error means that the disk is full or the user's quota is exhausted.
func Full(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}
