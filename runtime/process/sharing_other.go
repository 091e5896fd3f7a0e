//go:build !linux

package process

import (
	"context"
	"os"

	"go.uber.org/zap"
)

// Without PID namespaces, each sandbox has a supervisor of its own.
type (
	sharing   struct{}
	namespace struct{}
)

func newSharing(string, *zap.Logger) *sharing { return &sharing{} }

func (*sharing) add(string, isolation, *os.File, *os.File) (bool, error) { return false, nil }
func (*sharing) adopt(processID)                                         {}
func (*sharing) close(context.Context, map[processID]bool)               {}

func superviseShared(context.Context, isolation, *os.File, func(error)) int { return 1 }
