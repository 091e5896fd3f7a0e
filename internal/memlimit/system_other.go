//go:build !linux && !darwin && !windows

package memlimit

func systemLimit() int64 { return 0 }
