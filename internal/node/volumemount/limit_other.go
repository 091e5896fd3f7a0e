//go:build !linux

package volumemount

import "os"

// Limit sets no limit and returns false: project quotas require Linux.
func Limit(*os.Root, string, int64, bool) (bool, error) { return false, nil }

// Limited always returns false: project quotas require Linux.
func Limited(*os.Root, string) bool { return false }

// Unlimit does nothing: project quotas require Linux.
func Unlimit(*os.Root, string) error { return nil }
