//go:build !linux

package filesystem

import "os"

func allocate(*os.File, int64) bool { return false }
