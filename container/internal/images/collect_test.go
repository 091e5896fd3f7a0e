package images

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// pull pulls an image whose tag and content are both name.
func (m *machine) pull(s *Store, name string) string {
	m.push("reg.test/app:"+name, name)
	return m.use(s, Request{Image: "reg.test/app:" + name})
}

func (m *machine) requirePresent(want map[string]bool) {
	m.t.Helper()
	got := map[string]bool{}
	for content := range want {
		got[content] = m.has(content)
	}
	require.Equal(m.t, want, got)
}

func TestUnusedImagesAreRemoved(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.load("reg.test/app:preloaded", "preloaded")
		m.push("reg.test/app:alias", "preloaded")
		m.sandboxImage = "reg.test/app:sandbox"
		m.pinned[idOf("pinned")] = true
		s := m.open()
		defer m.run(s)()
		m.use(s, Request{Image: "reg.test/app:alias"})
		for _, name := range []string{"unused", "pinned", "sandbox", "container"} {
			m.pull(s, name)
		}
		m.use(s, withSecret(private, "a"))
		m.use(s, Request{Image: public})
		m.push(public, "moved")
		_, release, err := s.Ensure(t.Context(), Request{Image: public, Always: true})
		require.NoError(t, err)
		_, releaseTwice, err := s.Ensure(t.Context(), Request{Image: public})
		require.NoError(t, err)
		releaseTwice()
		releaseTwice()

		pod, err := m.RunPodSandbox(t.Context(), &runtimeapi.PodSandboxConfig{
			Metadata: &runtimeapi.PodSandboxMetadata{Name: "foreign", Namespace: "x", Uid: "1"},
		}, "")
		require.NoError(t, err)
		container, err := m.CreateContainer(t.Context(), pod, &runtimeapi.ContainerConfig{
			Metadata: &runtimeapi.ContainerMetadata{Name: "c"}, Image: &runtimeapi.ImageSpec{Image: "reg.test/app:container"},
		}, nil)
		require.NoError(t, err)

		want := map[string]bool{
			"preloaded": true, "pinned": true, "sandbox": true, "container": true, "moved": true, "unused": true, "public": true, "private": true,
		}
		time.Sleep(23 * time.Hour)
		m.requirePresent(want)
		time.Sleep(2 * time.Hour)
		want["unused"], want["public"], want["private"] = false, false, false
		m.requirePresent(want)
		records, err := os.ReadDir(filepath.Join(m.dir, accessDir))
		require.NoError(t, err)
		require.Empty(t, records)

		release()
		require.NoError(t, m.RemoveContainer(t.Context(), container))
		time.Sleep(23 * time.Hour)
		m.requirePresent(want)
		time.Sleep(2 * time.Hour)
		want["moved"], want["container"] = false, false
		m.requirePresent(want)
	})
}

func TestFullDisk(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		s := m.open()
		defer m.run(s)()
		m.locked(func() { m.basePercent = 68 })
		for _, name := range []string{"a", "b", "c", "d", "a"} {
			m.pull(s, name)
			time.Sleep(time.Hour)
		}
		m.requirePresent(map[string]bool{"a": true, "b": true, "c": true, "d": true}) // 84%
		m.pull(s, "e")                                                                // 88%
		time.Sleep(collectInterval)
		m.requirePresent(map[string]bool{"a": true, "b": false, "c": false, "d": true, "e": true})

		m.locked(func() { m.basePercent = 90 })
		m.pull(s, "e")
		time.Sleep(collectInterval)
		m.requirePresent(map[string]bool{"a": false, "d": false, "e": true})
	})
}

func TestRemovalAcrossRestarts(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		s := m.open()
		m.pull(s, "old")
		m.pull(s, "reused")
		s = m.open()
		stop := m.run(s)
		time.Sleep(20 * time.Hour)
		m.pull(s, "reused")
		stop()
		defer m.run(m.open())()
		time.Sleep(5 * time.Hour)
		m.requirePresent(map[string]bool{"old": false, "reused": true})
		time.Sleep(20 * time.Hour)
		require.False(t, m.has("reused"))
	})
}

func TestImagesOfUncertainOriginStay(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.pull(m.open(), "forgotten")
		require.NoError(t, os.WriteFile(filepath.Join(m.dir, inventoryFile), []byte("{"), 0o600))
		s := m.open()
		defer m.run(s)()
		id := m.pull(s, "reloaded")
		require.NoError(t, m.RemoveImage(t.Context(), &runtimeapi.ImageSpec{Image: id}))
		time.Sleep(time.Hour)
		m.load("reg.test/app:reloaded", "reloaded")
		time.Sleep(2 * maxUnused)
		m.requirePresent(map[string]bool{"forgotten": true, "reloaded": true})
	})
}

func TestRemovalWithFaults(t *testing.T) {
	for _, method := range []string{"ListImages", "ListContainers", "Status", "RemoveImage"} {
		for _, fault := range []runtimetest.Fault{{Err: errors.New("down")}, {Hang: true}} {
			onMachine(t, func(t *testing.T, m *machine) {
				s := m.open()
				m.pull(s, "a")
				time.Sleep(maxUnused)
				m.failCalls(method, fault)
				defer m.run(s)()
				time.Sleep(10 * time.Minute)
				require.True(t, m.has("a"), method)
				m.SetFault(nil)
				time.Sleep(10 * time.Minute)
				require.False(t, m.has("a"), method)
			})
		}
	}
}

func TestEnsureDuringRemoval(t *testing.T) {
	for _, tc := range []struct {
		slow  string        // the call that takes 20 seconds
		at    time.Duration // of Ensure, from the start of the collection
		pulls int
	}{
		{"ListContainers", time.Second, 1},
		{"RemoveImage", time.Second, 2},
		{"ImageStatus", -time.Second, 2},
	} {
		onMachine(t, func(t *testing.T, m *machine) {
			s := m.open()
			m.pull(s, "a")
			time.Sleep(maxUnused)
			m.failCalls(tc.slow, runtimetest.Fault{Delay: 20 * time.Second})
			defer m.run(s)()
			time.Sleep(collectInterval + tc.at)
			m.pull(s, "a")
			time.Sleep(time.Hour)
			require.True(t, m.has("a"), tc.slow)
			require.Equal(t, tc.pulls, m.pullCount(), tc.slow)
			time.Sleep(maxUnused)
			require.False(t, m.has("a"), tc.slow)
		})
	}
}

func TestEnsureDoesNotWrite(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		s := m.open()
		defer m.run(s)()
		m.push("reg.test/app", "latest")
		requests := []Request{withSecret(private, "a"), {Image: "reg.test/app"}}
		for _, r := range requests {
			m.use(s, r)
		}
		modified := func() (times []time.Time) { // replacing a file modifies its directory
			for _, dir := range []string{m.dir, filepath.Join(m.dir, accessDir)} {
				info, err := os.Stat(dir)
				require.NoError(t, err)
				times = append(times, info.ModTime())
				require.NoError(t, os.Chtimes(dir, time.Time{}, time.Unix(1, 0)))
			}
			return times
		}
		modified()
		for range 30 {
			time.Sleep(time.Minute)
			for _, r := range requests {
				m.use(s, r)
			}
		}
		require.Equal(t, []time.Time{time.Unix(1, 0), time.Unix(1, 0)}, modified())
	})
}
