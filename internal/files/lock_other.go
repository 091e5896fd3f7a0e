//go:build !windows && (!unix || aix)

package files

import "os"

func tryLock(*os.File) bool { return true }

func release(*os.File) {}
