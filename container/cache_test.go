package container_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

func TestCacheMount(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, m *fakeMachine) {
		cfg := agentConfig(&container.Host{Open: m.open})
		runner := cfg.Runners[0].(agent.Runner[*job])
		run := runner.Run
		runner.Run = func(ctx context.Context, t *agent.Task[*job]) error {
			if strings.HasPrefix(t.Unit.Name, "greedy") { // it evicts every unused entry
				_, err := t.Cache(ctx, "large", func(context.Context, string) error { return syscall.ENOSPC })
				return err
			}
			if container.Adopted(ctx) || t.Unit.Name != "j" {
				return run(ctx, t)
			}
			_, err := t.Cache(ctx, "weights", func(_ context.Context, dir string) error {
				return os.WriteFile(filepath.Join(dir, "data"), nil, 0o600)
			})
			_, sharedErr := t.SharedCache(ctx, "weights", func(_ context.Context, dir string) error {
				return os.WriteFile(filepath.Join(dir, "shared"), nil, 0o600)
			})
			return errors.Join(err, sharedErr, run(ctx, t))
		}
		cfg.Runners[0] = runner
		m.agent = m.fleet.AddAgent(cfg)

		spec := s.script("sleep 100000")
		spec.Container.Outlives = true
		for name, tt := range map[string]struct {
			mount container.Mount
			want  string
		}{
			"missing":  {container.Mount{Path: "/w", Cache: "other"}, `the key "other" is missing: call Task.Cache`},
			"unshared": {container.Mount{Path: "/w", Cache: "weights", SharedCache: true}, "is missing: call Task.SharedCache"},
			"keyless":  {container.Mount{Path: "/w", SharedCache: true}, "needs a key in Cache"},
			"mixed":    {container.Mount{Path: "/w", Cache: "weights", Dir: "d"}, "excludes Dir, Data and HostPath"},
		} {
			spec.Container.Mounts = []container.Mount{tt.mount}
			s.submit(name, spec)
			require.Contains(t, s.await(name, agent.UnitStatus.Ended).Message, tt.want)
		}

		spec.Container.Mounts = []container.Mount{
			{Path: "/weights", Cache: "weights"},
			{Path: "/shared", Cache: "weights", SharedCache: true},
		}
		s.submit("j", spec)
		s.await("j", agent.UnitStatus.Available)
		response, err := m.rt.ContainerStatus(t.Context(), m.running()[0].Id, false)
		require.NoError(t, err)
		var source, shared string
		for _, mount := range response.Status.Mounts {
			if mount.ContainerPath == "/weights" {
				require.True(t, mount.Readonly)
				source = mount.HostPath
			}
			if mount.ContainerPath == "/shared" {
				require.True(t, mount.Readonly)
				shared = mount.HostPath
			}
		}
		require.FileExists(t, filepath.Join(source, "data"))

		// The next agent adopts the container without asking for the entry.
		m.agent.Crash()
		m.agent.Restart()
		s.submit("greedy", s.script(""))
		require.Contains(t, s.await("greedy", agent.UnitStatus.Ended).Message, syscall.ENOSPC.Error())
		require.EqualValues(t, 1, s.status("j").Starts)
		require.FileExists(t, filepath.Join(source, "data"))
		require.FileExists(t, filepath.Join(shared, "shared"))

		s.cancel("j")
		s.await("j", agent.UnitStatus.Ended)
		s.submit("greedy-again", s.script(""))
		s.await("greedy-again", agent.UnitStatus.Ended)
		require.NoDirExists(t, source)
		require.NoDirExists(t, shared)
	})
}
