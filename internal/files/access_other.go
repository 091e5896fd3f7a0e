//go:build !unix

package files

import (
	"io/fs"
	"os"
)

// copyAccess leaves a file private, since this system has no owners and modes to copy.
func copyAccess(*os.File, fs.FileInfo, fs.FileMode) error { return nil }
