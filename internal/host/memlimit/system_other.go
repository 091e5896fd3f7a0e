//go:build !linux && !darwin && !windows

package memlimit

func systemLimit() int64 { return 0 }

func machineMemory() int64 { return 0 }
