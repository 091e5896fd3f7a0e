package agent_test

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/controlplane"
)

func TestRemovalOfAUnitsFilesIsRetried(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		workDir := make(chan string, 1)
		f.host("a", withRunner(agent.Runner[*job]{Run: func(_ context.Context, t *task) error { workDir <- t.Dir; return nil }}))
		f.submit("j", jobSpec{})
		pass(time.Minute)
		dir := filepath.Dir(<-workDir)
		require.DirExists(t, dir)

		// A link to itself makes each access fail, even for root.
		parent := filepath.Dir(dir)
		require.NoError(t, os.Rename(parent, parent+".away"))
		if err := os.Symlink(parent, parent); err != nil {
			t.Skip("this user cannot create symbolic links:", err)
		}
		require.NoError(t, f.jobs().Delete(t.Context(), "default", "j"))
		pass(10 * time.Second)
		require.NoError(t, os.Remove(parent))
		require.NoError(t, os.Rename(parent+".away", parent))
		pass(2 * time.Minute)
		require.NoDirExists(t, dir)
	})
}

func TestArchiveIsNotRepeatedAfterAStop(t *testing.T) {
	var attempts, archives atomic.Int32
	slowly := func(calls *atomic.Int32) func(context.Context, *job, io.Reader) error {
		return func(context.Context, *job, io.Reader) error {
			calls.Add(1)
			time.Sleep(3 * time.Second)
			return nil
		}
	}
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a")
		f.submit("j", jobSpec{Seconds: 1, Fails: true})
		for _, calls := range []*atomic.Int32{&attempts, &archives} {
			for calls.Load() == 0 {
				pass(time.Second)
			}
			f.stop()
			f.start()
		}
		pass(3 * time.Minute)
		_, err := f.jobs().Get(t.Context(), "default", "j")
		require.True(t, apierrors.IsNotFound(err), "got %v", err)
		require.Equal(t, []int32{1, 1}, []int32{attempts.Load(), archives.Load()})
	}, func(cfg *controlplane.Config) {
		cfg.Agents[0].Runs[0] = agent.Units[*job]{
			Kind: jobs, Needs: needsOf, ExpireAfter: time.Second, Archive: slowly(&archives), ArchiveAttempt: slowly(&attempts),
		}
	})
}
