package supervisortest

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/runtime/process"
)

// RemoveSandboxes removes the sandboxes in a process.Config.Root, if that exists, and returns their number. The node or agent must have
// stopped.
func RemoveSandboxes(t testing.TB, root string) int {
	t.Helper()
	if _, err := os.Stat(root); errors.Is(err, fs.ErrNotExist) {
		return 0
	}
	ctx := context.WithoutCancel(t.Context()) // t.Context is canceled before cleanups run
	rt, err := process.New(process.Config{Root: root})
	require.NoError(t, err)
	sandboxes, err := rt.ListPodSandbox(ctx, nil)
	for _, sandbox := range sandboxes {
		err = errors.Join(err, rt.StopPodSandbox(ctx, sandbox.Id), rt.RemovePodSandbox(ctx, sandbox.Id))
	}
	require.NoError(t, errors.Join(err, rt.Close(ctx)))
	return len(sandboxes)
}
