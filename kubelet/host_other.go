//go:build !linux

package kubelet

import (
	"errors"
	goruntime "runtime"

	"github.com/keelson-dev/keelson/internal/host/memlimit"
)

// machineMemory is the machine's memory in bytes.
func machineMemory() (int64, error) {
	if memory := memlimit.Machine(); memory > 0 {
		return memory, nil
	}
	return 0, errors.New("not supported on " + goruntime.GOOS + ": set Config.Capacity")
}

// machineUsage is known on Linux only.
func machineUsage() (machineUse, error) {
	return machineUse{}, errors.New("not supported on " + goruntime.GOOS)
}

func machineSystem() (image, kernel string) { return goruntime.GOOS, "" }

// The rest is known on Linux only, too.
func machineHugePages() map[int64]int64 { return nil }

func machineBoot() (string, error) { return "", errors.ErrUnsupported }

func statDisk(string) (diskUse, error) { return diskUse{}, errors.ErrUnsupported }
