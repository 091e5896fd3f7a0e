package container

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/container/internal/sandbox"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

type withoutSandboxes struct{ kruntime.Runtime }

func (withoutSandboxes) ListPodSandbox(context.Context, *runtimeapi.PodSandboxFilter) ([]*runtimeapi.PodSandbox, error) {
	return nil, nil
}

func TestRemovalOfFirewallRulesIsRetried(t *testing.T) {
	bin := t.TempDir()
	t.Setenv("PATH", bin) // without nft
	e := &engine{
		Dir: t.TempDir(), Logger: zap.NewNop(), Recorded: func(string) bool { return false }, Swept: func([]string) {},
		rt: withoutSandboxes{},
	}
	dir := e.runDir("r")
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "secrets"), 0o700))
	require.NoError(t, saveJSON(filepath.Join(dir, guardFile), sandbox.Guard{MACs: []string{"02:00:00:00:00:01"}}))
	require.NoError(t, e.sweep(t.Context()))
	require.NoDirExists(t, filepath.Join(dir, "secrets"))

	require.NoError(t, os.WriteFile(filepath.Join(bin, "nft"), []byte("#!/bin/sh\n: > \"$0.called\"\n"), 0o700))
	require.NoError(t, e.sweep(t.Context()))
	require.FileExists(t, filepath.Join(bin, "nft.called"))
	require.NoDirExists(t, dir)
}
