//go:build !linux

package sandbox

import (
	"context"
	"errors"
	"net/netip"
)

var errNotLinux = errors.New("that needs Linux")

// Enter fails.
func (Network) Enter(func() error) error { return errNotLinux }

// ResizeSharedMemory fails.
func (Info) ResizeSharedMemory(int64) error { return errNotLinux }

// MachineSharedMemory returns 0.
func MachineSharedMemory() int64 { return 0 }

// Kill does nothing.
func (Info) Kill(context.Context, Command) {}

func localRoutes() ([]netip.Prefix, error) { return nil, errNotLinux }

func hasRules(_, _ string) bool { return false }
