package images

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// requireDenied checks that namespace b gets the private image under none of its names.
func requireDenied(t *testing.T, s *Store) {
	t.Helper()
	id := idOf("private")
	for _, name := range []string{private, digestOf(private, "private"), id, strings.TrimPrefix(id, "sha256:")} {
		require.Error(t, try(t.Context(), s, Request{Image: name, Namespace: "b"}), name)
	}
}

func TestPrivateImageStaysInItsNamespace(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		s := m.open()
		id := m.use(s, withSecret(private, "a"))
		requireDenied(t, s)
		s = m.open()
		defer m.run(s)()
		time.Sleep(time.Hour)
		requireDenied(t, s)
		require.Error(t, try(t.Context(), s, Request{Image: private, Namespace: "b", Secret: pullSecret("reg.test", "wrong")}))

		m.failPulls(errUnreachable)
		require.Error(t, try(t.Context(), s, withSecret(private, "b")), "the same credentials do not replace a pull")
		for _, name := range []string{private, digestOf(private, "private"), id} {
			require.Equal(t, id, m.use(s, withSecret(name, "a")))
			require.Equal(t, id, m.use(s, Request{Image: name, Namespace: "a"}))
		}

		m.failPulls(nil)
		m.use(s, withSecret(private, "c"))
		m.failPulls(errUnreachable)
		m.use(s, withSecret(private, "c"))
		requireDenied(t, s)
	})
}

func TestOtherSpellingsAreRestricted(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		s := m.open()
		m.push("private:1", "hub")
		m.use(s, Request{Image: "private:1", Namespace: "a", Secret: pullSecret("https://index.docker.io/v1/", password)})
		for _, name := range []string{"library/private:1", "docker.io/private:1", "index.docker.io/library/private:1"} {
			require.ErrorContains(t, try(t.Context(), s, Request{Image: name, Namespace: "b"}), "Unauthorized")
			m.use(s, Request{Image: name, Namespace: "a"})
		}
	})
}

func TestAnonymousPullEntitlesItsNamespace(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		s := m.open()
		m.use(s, withSecret(public, "a"))
		for range 2 {
			m.use(s, Request{Image: public, Namespace: "b"})
			require.Equal(t, 2, m.pullCount())
		}
		m.failPulls(errUnreachable)
		require.Error(t, try(t.Context(), s, Request{Image: public, Namespace: "c"}))
	})
}

func TestPreloadedAndPublicImagesAreAvailableToAll(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.load(private, "private")
		s := m.open()
		m.use(s, Request{Image: public, Namespace: "a"})
		for _, name := range []string{public, private} {
			r := withSecret(name, "a")
			r.Always = true
			m.use(s, r)
			pulls := m.pullCount()
			m.use(s, Request{Image: name, Namespace: "b"})
			require.Equal(t, pulls, m.pullCount())
		}
	})
}

func TestCrashDuringPull(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.load(public, "public")
		m.linger = time.Hour
		s := m.open()
		ctx, cancel := context.WithCancel(t.Context())
		result := start(ctx, s, withSecret(private, "a"))
		time.Sleep(2 * pullTime)
		require.True(t, m.has("private"))
		requireDenied(t, s)

		// The next agent finds the directory as it is in the middle of the pull.
		crashed := t.TempDir()
		require.NoError(t, os.CopyFS(crashed, os.DirFS(m.dir)))
		cancel()
		require.Error(t, <-result)
		requireDenied(t, s)
		m.dir = crashed
		m.locked(func() { m.linger = 0 })
		s = m.open()
		requireDenied(t, s)

		m.push(private, "moved")
		require.Equal(t, idOf("moved"), m.use(s, withSecret(private, "a")))
		requireDenied(t, s)

		defer m.run(s)()
		time.Sleep(time.Hour)
		intents, err := filepath.Glob(filepath.Join(m.dir, accessDir, "*.intent"))
		require.NoError(t, err)
		require.Empty(t, intents)
		requireDenied(t, s)
		m.failPulls(errUnreachable)
		m.use(s, Request{Image: public, Namespace: "b"})
	})
}

func TestImageThatArrivesAfterCanceledPull(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		s := m.open()
		defer m.run(s)()
		time.Sleep(2*collectInterval - 2*time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.Error(t, try(ctx, s, withSecret(private, "a")))
		time.Sleep(5 * time.Second)
		m.load(private, "private")
		requireDenied(t, s)
	})
}

func TestImageWithoutNamesDuringPull(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		s := m.open()
		result := start(t.Context(), s, withSecret(private, "a"))
		id := idOf("private")
		m.locked(func() { m.local[id] = id })
		require.ErrorContains(t, try(t.Context(), s, Request{Image: id, Namespace: "b"}), "an image ID cannot be pulled")
		require.NoError(t, <-result)
	})
}

func TestUnreadableRecords(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		m.use(m.open(), withSecret(private, "a"))
		records, err := filepath.Glob(filepath.Join(m.dir, accessDir, "*"))
		require.NoError(t, err)
		require.Len(t, records, 1)
		require.NoError(t, os.WriteFile(records[0], []byte("{"), 0o600))
		s := m.open()
		requireDenied(t, s)
		m.use(s, withSecret(private, "a"))
		requireDenied(t, s)

		require.NoError(t, os.RemoveAll(filepath.Join(m.dir, accessDir)))
		require.NoError(t, os.WriteFile(filepath.Join(m.dir, accessDir), nil, 0o600))
		requireDenied(t, s)
		pulls := m.pullCount()
		require.ErrorContains(t, try(t.Context(), s, withSecret(public, "a")), "record the pull")
		require.Equal(t, pulls, m.pullCount(), "no pull without its intent")
	})
}
