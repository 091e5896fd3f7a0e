package agent_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// fetchShared asks for the key v0, as fetch does by default.
func (f *farm) fetchShared(ctx context.Context, t *task) error {
	_, err := t.SharedCache(ctx, "v0", func(_ context.Context, dir string) error {
		f.record("fill shared")
		time.Sleep(time.Second)
		return os.WriteFile(filepath.Join(dir, "v0-shared"), nil, 0o600)
	})
	return err
}

func TestSharedCacheIsFilledOnceForAllNamespaces(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.host("a", withRunner(agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
			return errors.Join(f.fetchShared(ctx, t), f.fetch(ctx, t), runUntilStopped(ctx, t))
		}}))
		var capacity atomic.Int32
		capacity.Store(9)
		f.restartWithCapacity(h, &capacity)
		for _, name := range []string{"one", "two"} {
			_, err := client.For(f.cp.Client(), kind.Namespace).Create(t.Context(), &corev1.Namespace{Name: name})
			require.NoError(t, err)
			_, err = f.jobs().Create(t.Context(), &job{Namespace: name, Name: "j"})
			require.NoError(t, err)
		}
		pass(time.Minute)
		require.ElementsMatch(t, []string{"fill shared", "fill one/v0", "fill two/v0"}, f.takeHistory())

		// The entry stays until the units of all namespaces have ended.
		capacity.Store(0)
		require.NoError(t, f.jobs().Delete(t.Context(), "one", "j"))
		pass(time.Minute)
		require.Equal(t, []string{"v0", "v0-shared"}, cachedKeys(h))
		require.NoError(t, f.jobs().Delete(t.Context(), "two", "j"))
		pass(time.Minute)
		require.Empty(t, cachedKeys(h))
	})
}

// Like one of release 896201d6, a binding with only shared entries has leases but no scope. It must not get that release's entries, which
// may be those of a deleted namespace.
func TestASharedEntryDoesNotChangeTheScopeAfterARestart(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		var restarted atomic.Bool
		h := f.host("a", withRunner(agent.Runner[*job]{Prepare: f.fetchShared, Run: func(ctx context.Context, t *task) (err error) {
			if t.Unit.Name != "j" || restarted.Load() {
				err = f.fetch(ctx, t)
			}
			return errors.Join(err, runUntilStopped(ctx, t))
		}}))
		stay := jobSpec{Needs: agent.Needs{Policy: agent.Policy{Restart: agent.Always, OnLost: agent.Stay}}}
		f.submit("j", stay)
		f.submit("other", stay)
		pass(time.Minute)
		f.expect("fill shared", "fill default/v0")

		restarted.Store(true)
		var capacity atomic.Int32
		capacity.Store(9)
		f.restartWithCapacity(h, &capacity)
		pass(time.Minute)
		f.requireState("j", agent.Running, "a")
		require.Empty(t, f.takeHistory())
	})
}

func TestLeasesWithoutAScopeKeepTheNamespaceName(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.host("a", withRunner(agent.Runner[*job]{Prepare: f.fetch, Run: func(ctx context.Context, t *task) error {
			return errors.Join(f.fetchShared(ctx, t), f.fetch(ctx, t), runUntilStopped(ctx, t))
		}}))
		f.submit("j", jobSpec{Needs: agent.Needs{Policy: agent.Policy{Restart: agent.Always, OnLost: agent.Stay}}})
		pass(time.Minute)
		f.expect("fill default/v0", "fill shared")

		f.crash(h)
		useReleasedCacheLayout(t, h.cfg.DataDir)
		f.setCut(false, "a")
		var capacity atomic.Int32
		capacity.Store(9)
		for range 2 {
			f.restartWithCapacity(h, &capacity)
			pass(time.Minute)
			f.requireState("j", agent.Running, "a")
			require.Empty(t, f.takeHistory())
		}
	})
}

// useReleasedCacheLayout gives the entry default/v0 and its lease the form of release 896201d6.
func useReleasedCacheLayout(t *testing.T, dataDir string) {
	id := fmt.Sprintf("%x", sha256.Sum256([]byte("7:defaultv0")))
	found, err := filepath.Glob(filepath.Join(dataDir, "cache", "*", "files", "v0"))
	require.NoError(t, err)
	require.Len(t, found, 1)
	entry := filepath.Dir(filepath.Dir(found[0]))
	require.NoError(t, os.Rename(entry, filepath.Join(dataDir, "cache", id+filepath.Ext(entry))))

	require.NoError(t, filepath.WalkDir(dataDir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.Name() != "leases.json" {
			return err
		}
		return os.WriteFile(path, fmt.Appendf(nil, `{"prepared":[%q]}`, id), 0o600)
	}))
}
