package container_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

func TestWrappedRunIsCanceled(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, m *fakeMachine) {
		m.wrap = func(ctx context.Context, t *agent.Task[*job], run runFunc) error {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			return run(ctx, t)
		}
		s.start("")
		s.submit("j", s.script("sleep 1000"))
		status := s.await("j", agent.UnitStatus.Ended)
		require.Equal(t, []any{agent.Failed, "context deadline exceeded"}, []any{status.Phase, status.Message})
	})
}

func TestWrappedRunWritesToTheLog(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, m *fakeMachine) {
		m.wrap = func(ctx context.Context, t *agent.Task[*job], run runFunc) error {
			fmt.Fprintln(t.Log, "[wrapper]")
			defer fmt.Fprintln(t.Log, "[wrapper]")
			return run(ctx, t)
		}
		s.start("")
		s.submit("j", outliving(s.script(ticks)))
		for _, end := range []func(){s.stop, s.kill} {
			m.fleet.Advance(2 * time.Second)
			end()
			s.start("")
		}
		s.cancel("j")
		s.await("j", agent.UnitStatus.Ended)
		requireTicks(t, strings.ReplaceAll(s.awaitLog("j", ""), "[wrapper]\n", ""))
	})
}

func TestLeftoverHoldsBackOnlyItsUnit(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, m *fakeMachine) {
		s.start("")
		s.submit("stuck", s.script("sleep 100000"))
		s.await("stuck", agent.UnitStatus.Available)
		stuck := m.running()[0].Id
		s.submit("other", s.script("sleep 100000"))
		s.await("other", agent.UnitStatus.Available)
		s.kill()
		m.rt.SetFault(func(c runtimetest.Call) (f runtimetest.Fault) {
			if c.Method == "StopContainer" && c.Container == stuck {
				f.Err = errors.New("the process does not exit")
			}
			return f
		})
		s.start("")
		s.submit("new", s.script("true"))
		m.fleet.Advance(10 * time.Minute)
		require.Equal(t, agent.Succeeded, s.status("new").Phase)
		require.Equal(t, []int32{1, 2}, []int32{s.status("stuck").Starts, s.status("other").Starts})
		m.rt.SetFault(nil)
		s.await("stuck", func(now agent.UnitStatus) bool { return now.Starts == 2 && now.Available() })
		require.Len(t, m.running(), 2)
	})
}

func TestPrivateImageStartsOffline(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, m *fakeMachine) {
		s.start("")
		secret := kind.Secret.New()
		secret.Namespace, secret.Name, secret.Type = "default", "registry", corev1.SecretTypeDockerConfigJson
		secret.StringData = map[string]string{corev1.DockerConfigJsonKey: `{"auths": {"example.com": {"username": "u", "password": "p"}}}`}
		_, err := client.For(s.client(), kind.Secret).Create(t.Context(), secret)
		require.NoError(t, err)
		spec := s.script("sleep 100000")
		spec.Container.Image, spec.Container.PullSecret = "example.com/app:1", "registry"
		spec.Needs.Secrets, spec.Needs.Policy.OnLost = []string{"registry"}, agent.Stay
		s.submit("j", spec)
		s.await("j", agent.UnitStatus.Available)
		s.kill()
		m.rt.Reboot()
		m.fleet.StopControlPlane()
		s.start("")
		m.fleet.Advance(time.Minute)
		require.Len(t, m.running(), 1)
	})
}

func TestAdoptedExclusiveUnitIsNotStarted(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, _ *fakeMachine) {
		spec := outliving(s.script("echo deployed"))
		spec.Needs.Policy = agent.Policy{OnLost: agent.Exclusive, MaxStarts: 1}
		s.start("before StartContainer")
		s.submit("j", spec)
		s.awaitDeath()
		s.start("")
		require.Equal(t, "ContainerLost", s.await("j", agent.UnitStatus.Ended).Reason)
		require.Empty(t, s.awaitLog("j", ""))
	})
}

func TestSecretRestartsAUnitWhoseNewImageIsMissing(t *testing.T) {
	onFake(t, runtimetest.Config{MissingImages: []string{"typo:3"}}, func(t *testing.T, s *site, _ *fakeMachine) {
		s.start("")
		s.setLogin(map[string]string{"PASSWORD": "correct horse"})
		spec := s.script("sleep 100000")
		spec.Needs.Secrets, spec.Needs.Policy.Restart = []string{"login"}, agent.Always
		spec.Container.Secrets = []container.Secret{{Name: "login", Restarts: true}}
		s.submit("j", spec)
		s.await("j", agent.UnitStatus.Available)
		s.edit("j", func(spec *jobSpec) { spec.Container.Image = "typo:3" })
		s.await("j", func(now agent.UnitStatus) bool { return now.Reason == "PrepareFailed" })
		s.setLogin(map[string]string{"PASSWORD": "battery staple"})
		s.await("j", func(now agent.UnitStatus) bool { return now.Starts == 2 && now.Available() })
	})
}

func TestBinarySecretIsNoVariable(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, _ *fakeMachine) {
		s.start("")
		secret := kind.Secret.New()
		secret.Namespace, secret.Name, secret.Data = "default", "login", map[string][]byte{"P": []byte("pass\xff\xfeword")}
		_, err := client.For(s.client(), kind.Secret).Create(t.Context(), secret)
		require.NoError(t, err)
		spec := s.script("true")
		spec.Needs.Secrets, spec.Container.Secrets = []string{"login"}, []container.Secret{{Name: "login"}}
		s.submit("j", spec)
		require.Contains(t, s.await("j", agent.UnitStatus.Ended).Message, "use a file")
	})
}

func TestMasksOfAChangingSecretAreBounded(t *testing.T) {
	onFake(t, runtimetest.Config{}, func(t *testing.T, s *site, m *fakeMachine) {
		tasks := make(chan *agent.Task[*job], 2)
		m.wrap = func(ctx context.Context, t *agent.Task[*job], run runFunc) error {
			tasks <- t
			return run(ctx, t)
		}
		s.start("")
		spec := outliving(s.script("sleep 1000"))
		spec.Needs.Secrets, spec.Container.Secrets = []string{"login"}, []container.Secret{{Name: "login", Path: "/secret"}}
		for i := range 6 {
			s.setLogin(map[string]string{"password": fmt.Sprint("version-", i, "\n", strings.Repeat("x", 400<<10)), "debug": "1"})
			if i == 0 {
				s.submit("j", spec)
			}
			m.fleet.Advance(5 * time.Second)
		}
		fmt.Fprintln((<-tasks).Log, "started: version-0 version-1 version-4 version-5.")
		s.awaitLog("j", "started: *** version-1 *** ***.")
		s.stop()
		s.start("")
		m.fleet.Advance(5 * time.Second)
		fmt.Fprintln((<-tasks).Log, "adopted: version-0 version-1 version-4 version-5.")
		s.awaitLog("j", "adopted: *** version-1 *** ***.")
	})
}
