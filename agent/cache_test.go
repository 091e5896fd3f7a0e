package agent_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// fetch asks for a key that is the unit's priority. A fill takes five seconds.
func (f *farm) fetch(ctx context.Context, t *task) error {
	key := fmt.Sprint("v", t.Unit.Spec.Needs.Priority)
	dir, err := t.Cache(ctx, key, func(ctx context.Context, dir string) error {
		f.record("fill " + t.Unit.Namespace + "/" + key)
		if err := os.WriteFile(filepath.Join(dir, key), nil, 0o600); err != nil {
			return err
		}
		select {
		case <-time.After(5 * time.Second):
		case <-ctx.Done():
		}
		return os.WriteFile(filepath.Join(dir, "end"), nil, 0o600)
	})
	if err == nil {
		_, err = os.Stat(filepath.Join(dir, "end"))
	}
	return err
}

func runUntilStopped(ctx context.Context, _ *task) error {
	<-ctx.Done()
	return nil
}

func cachedKeys(h *host) (keys []string) {
	names, _ := filepath.Glob(filepath.Join(h.cfg.DataDir, "cache", "*", "files", "v*"))
	for _, name := range names {
		keys = append(keys, filepath.Base(name))
	}
	slices.Sort(keys)
	return keys
}

// restartWithCapacity restarts an agent with a disk that is full while it has more entries than that.
func (f *farm) restartWithCapacity(h *host, entries *atomic.Int32) {
	require.NoError(f.t, h.stop())
	a, err := agent.Join(f.t.Context(), h.cfg)
	require.NoError(f.t, err)
	full := func() bool { return len(cachedKeys(h)) > int(entries.Load()) }
	h.stop = background(f.t, func(ctx context.Context) error {
		return errors.Join(a.Run(agentapi.WithFullDisk(ctx, full)), a.Close())
	})
	pass(time.Second)
}

func TestCacheIsFilledOnceForANamespace(t *testing.T) {
	inKit(t, func(t *testing.T, k kit) {
		cfg := k.machineConfig("a")
		cfg.MinFreeBytes = 1
		withRunner(agent.Runner[*job]{Run: k.fetch})(&cfg)
		a := k.AddAgent(cfg)
		k.submit("interrupted", jobSpec{})
		a.Crash()
		a.Restart()
		k.submit("second", jobSpec{})
		k.Advance(time.Minute)
		k.requireState("interrupted", agent.Succeeded, "a")
		k.requireState("second", agent.Succeeded, "a")
		k.expect("fill default/v0", "fill default/v0")

		a.Restart()
		k.submit("later", jobSpec{})
		tenant, other := &corev1.Namespace{}, newJob("j", jobSpec{})
		tenant.Name, other.Namespace = "tenant", "tenant"
		_, err := client.For(k.Client(), kind.Namespace).Create(t.Context(), tenant)
		require.NoError(t, err)
		_, err = k.jobs().Create(t.Context(), other)
		require.NoError(t, err)
		k.Advance(time.Minute)
		k.requireState("later", agent.Succeeded, "a")
		k.expect("fill tenant/v0")
	})
}

func TestANewNamespaceDoesNotGetTheCacheOfADeletedOne(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		f.host("a", withRunner(agent.Runner[*job]{Run: f.fetch}))
		namespaces := client.For(f.cp.Client(), kind.Namespace)
		for range 2 {
			_, err := namespaces.Create(t.Context(), &corev1.Namespace{Name: "tenant"})
			require.NoError(t, err)
			for _, name := range []string{"first", "second"} {
				_, err = f.jobs().Create(t.Context(), &job{Namespace: "tenant", Name: name})
				require.NoError(t, err)
				pass(10 * time.Second)
			}
			f.expect("fill tenant/v0")
			require.NoError(t, namespaces.Delete(t.Context(), "", "tenant"))
			pass(time.Minute)
		}
	})
}

func TestTheCacheWorksWithoutTheControlPlane(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.host("a", withRunner(agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
			<-time.After(5 * time.Second)
			err := f.fetch(ctx, t)
			f.record(fmt.Sprint(t.Unit.Name, " got ", err))
			return runUntilStopped(ctx, t)
		}}))
		stay := jobSpec{Needs: agent.Needs{Policy: agent.Policy{OnLost: agent.Stay}}}
		f.submit("early", stay)
		pass(time.Minute)
		f.expect("fill default/v0", "early got <nil>")

		f.submit("late", stay)
		f.setCut(true, "a")
		pass(time.Minute)
		f.expect("fill default/v0", "late got <nil>")

		f.crash(h)
		f.boot(h.cfg)
		pass(10 * time.Second)
		require.ElementsMatch(t, []string{"early got <nil>", "late got <nil>"}, f.takeHistory())
	})
}

func TestUnusedEntriesGoBeforeTheAgentCloses(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		var ended atomic.Pointer[task]
		h := f.host("a", withRunner(agent.Runner[*job]{Run: func(ctx context.Context, t *task) error {
			err := f.fetch(ctx, t)
			if t.Unit.Name == "j" {
				<-ctx.Done()
			}
			ended.Store(t)
			return err
		}}))
		var capacity atomic.Int32
		capacity.Store(3)
		f.restartWithCapacity(h, &capacity)
		for i, name := range []string{"j", "old", "new"} {
			f.submit(name, jobSpec{Needs: agent.Needs{Priority: int32(i)}})
			pass(10 * time.Second)
		}
		require.Equal(t, []string{"v0", "v1", "v2"}, cachedKeys(h))
		require.ErrorContains(t, f.fetch(t.Context(), ended.Load()), "has returned")
		_, err := ended.Load().Cache(t.Context(), "key", nil)
		require.ErrorContains(t, err, "fill is nil")

		capacity.Store(2)
		pass(time.Minute)
		require.Equal(t, []string{"v0", "v2"}, cachedKeys(h))
		require.NotContains(t, f.machineEvents("a"), "AgentUnhealthy")

		capacity.Store(0)
		pass(time.Minute)
		require.Equal(t, []string{"v0"}, cachedKeys(h))
		require.Contains(t, f.machineEvents("a"), "AgentUnhealthy")
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Canceled = true }))
		pass(time.Minute)
		require.Empty(t, cachedKeys(h))
	})
}

func TestPreparedEntriesLastAsLongAsTheirSpec(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		slowToStop := func(ctx context.Context, t *task) error {
			err := runUntilStopped(ctx, t)
			pass(time.Duration(t.Unit.Spec.Lingers) * time.Second)
			return err
		}
		h := f.host("a", withRunner(agent.Runner[*job]{Prepare: f.fetch, Run: slowToStop}))
		var capacity atomic.Int32
		capacity.Store(9)
		f.restartWithCapacity(h, &capacity)
		policy := agent.Policy{Restart: agent.Always, OnLost: agent.Stay, GraceSeconds: 90}
		f.submit("j", jobSpec{Lingers: 60, Needs: agent.Needs{Policy: policy}})
		pass(10 * time.Second)

		// The old run keeps its entry until it has stopped.
		require.NoError(t, f.edit(func(s *jobSpec) { s.Needs.Priority, s.Lingers = 1, 0 }))
		pass(10 * time.Second)
		capacity.Store(1)
		pass(30 * time.Second)
		require.Equal(t, []string{"v0", "v1"}, cachedKeys(h))
		capacity.Store(9)
		pass(time.Minute)
		capacity.Store(1)
		pass(time.Minute)
		require.Equal(t, []string{"v1"}, cachedKeys(h))
		require.EqualValues(t, 2, f.job("j").Status.Starts)

		// The next process does not prepare the unit again.
		f.crash(h)
		capacity.Store(0)
		f.restartWithCapacity(h, &capacity)
		pass(time.Minute)
		require.Equal(t, []string{"v1"}, cachedKeys(h))
		f.expect("fill default/v0", "fill default/v1")

		f.setCut(false, "a")
		require.NoError(t, f.jobs().Delete(t.Context(), "default", "j"))
		pass(2 * time.Minute)
		require.Empty(t, cachedKeys(h))
	})
}

func TestUnitIsPreparedAgainAfterTheCacheWasEmptied(t *testing.T) {
	inFarm(t, func(t *testing.T, f *farm) {
		h := f.host("a", withRunner(agent.Runner[*job]{Prepare: f.fetch, Run: runUntilStopped}))
		var capacity atomic.Int32
		capacity.Store(9)
		f.restartWithCapacity(h, &capacity)
		f.submit("j", jobSpec{Needs: agent.Needs{Policy: agent.Policy{Restart: agent.Always, OnLost: agent.Stay}}})
		pass(10 * time.Second)
		f.expect("fill default/v0")

		f.crash(h)
		require.NoError(t, os.RemoveAll(filepath.Join(h.cfg.DataDir, "cache")))
		f.setCut(false, "a")
		f.restartWithCapacity(h, &capacity)
		pass(time.Minute)
		require.Equal(t, []string{"v0"}, cachedKeys(h), "a container could never mount it")
		f.requireState("j", agent.Running, "a")
	})
}
