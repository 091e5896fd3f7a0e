package controlplane_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/controlplane"
)

func TestWipedFirstMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.startThree()
		guarded := controlplane.JoinConfig{Servers: []string{f.planes["b"].URL()}}
		require.NoError(t, f.planes[first].stop())
		require.NoError(t, f.start(first, guarded).ready())
		require.NoError(t, f.planes[first].stop())
		require.NoError(t, os.RemoveAll(filepath.Join(f.dir, first)))
		require.ErrorContains(t, f.start(first, guarded).ready(), "Token are all required")
		require.NoError(t, f.planes[first].listener.Close())

		core, logs := observer.New(zap.ErrorLevel)
		f.adjust = func(_ string, cfg *controlplane.Config) { cfg.Logger = zap.New(core) }
		second := f.start(first, controlplane.JoinConfig{})
		require.NoError(t, second.ready())
		time.Sleep(2 * time.Minute)
		require.ErrorContains(t, second.Health(), "as a member of another cluster")
		require.NotZero(t, logs.FilterMessageSnippet("another cluster expects its member").Len())

		require.NoError(t, f.planes["b"].RemoveMember(t.Context(), first))
		time.Sleep(2 * time.Minute)
		require.NoError(t, second.Health())
	})
}
