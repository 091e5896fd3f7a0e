package images

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"

	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

func TestPresentImageIsNotPulled(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		var pulling int
		r := Request{Image: public, Namespace: "a", Pulling: func() {
			require.Equal(t, pulling, m.pullCount(), "Pulling comes before the pull")
			pulling++
		}}
		require.Equal(t, idOf("public"), m.use(m.open(), r))
		m.push(public, "moved")
		s := m.open()
		require.Equal(t, idOf("public"), m.use(s, r))
		require.Equal(t, 1, pulling)

		r.Always = true
		require.Equal(t, idOf("moved"), m.use(s, r))
		require.Equal(t, 2, pulling)
		m.failPulls(errUnreachable)
		require.ErrorContains(t, try(t.Context(), s, r), "network is unreachable")
		require.Equal(t, 3, pulling, "once for all attempts")
	})
}

func TestLatest(t *testing.T) {
	for _, name := range []string{"reg.test/private", "reg.test/private:latest"} {
		onMachine(t, func(t *testing.T, m *machine) {
			s := m.open()
			for _, content := range []string{"one", "two"} {
				m.push(name, content)
				require.Equal(t, idOf(content), m.use(s, withSecret(name, "a")))
			}
			m.failPulls(errUnreachable)
			require.Equal(t, idOf("two"), m.use(s, withSecret(name, "a")))
			require.Equal(t, 3, m.pullCount(), "no retries delay the start")
			require.ErrorContains(t, try(t.Context(), s, withSecret(name, "b")), "unreachable")

			m.failPulls(errors.New("403 Forbidden"))
			require.ErrorContains(t, try(t.Context(), s, withSecret(name, "a")), "Forbidden")
			require.Empty(t, s.inventory.holds)
		})
	}
	for name, want := range map[string]bool{
		"host:5000/app": true, "host:5000/app:1": false, "app:latest@" + idOf(""): false, idOf("")[len("sha256:"):]: false,
	} {
		require.Equal(t, want, isLatest(name), name)
	}
}

func TestRetries(t *testing.T) {
	for _, tc := range []struct {
		err   error
		pulls int
	}{
		{errUnreachable, 3},
		{errors.New("failed with status code [manifests 1]: 503 Service Unavailable"), 3},
		{errors.New("429 Too Many Requests"), 3},
		{status.Error(codes.Unavailable, "the runtime is restarting"), 3},
		{status.Error(codes.NotFound, "not found"), 1},
		{errors.New("pull access denied, repository does not exist or may require authorization"), 1},
		{errors.New("manifest unknown"), 1},
	} {
		onMachine(t, func(t *testing.T, m *machine) {
			m.failPulls(tc.err)
			require.ErrorContains(t, try(t.Context(), m.open(), Request{Image: public}), status.Convert(tc.err).Message())
			require.Equal(t, tc.pulls, m.pullCount(), tc.err)
		})
	}
	for _, method := range []string{"ImageStatus", "ListImages", "PullImage"} {
		onMachine(t, func(t *testing.T, m *machine) {
			m.failCalls(method, runtimetest.Fault{Err: status.Error(codes.Unavailable, "down")})
			result := start(t.Context(), m.open(), withSecret(private, "a"))
			require.Equal(t, 1, m.Faulted())
			m.SetFault(nil)
			require.NoError(t, <-result, method)
		})
	}
}

func TestSecrets(t *testing.T) {
	secret := func(kind corev1.SecretType, key, data string) *corev1.Secret {
		s := pullSecret("", "")
		s.Type, s.Data = kind, map[string][]byte{key: []byte(data)}
		return s
	}
	onMachine(t, func(t *testing.T, m *machine) {
		s := m.open()
		for want, bad := range map[string]*corev1.Secret{
			`pull Secret "login": its type is "Opaque": want`: secret(corev1.SecretTypeOpaque, "password", "hidden"),
			`pull Secret "login": .dockercfg holds no`:        secret(corev1.SecretTypeDockercfg, ".dockercfg", "hidden"),
			"want one for the registry reg.test":              pullSecret("other.test", "hidden"),
			`401 Unauthorized: rejected "***"`:                pullSecret("reg.test", "hidden"),
		} {
			err := try(t.Context(), s, Request{Image: private, Secret: bad})
			require.ErrorContains(t, err, want)
			for ; err != nil; err = errors.Unwrap(err) {
				require.NotContains(t, err.Error(), "hidden")
			}
		}
		require.Equal(t, 1, m.pullCount())
		require.ErrorContains(t, try(t.Context(), s, Request{}), "the image is empty")

		two := `{"reg.test/private": {"password": "expired"}, "https://*.test/v2/": {"password": "` + password + `"}}`
		m.use(s, Request{Image: private, Secret: secret(corev1.SecretTypeDockercfg, ".dockercfg", two)})
		require.Equal(t, 3, m.pullCount(), "the longer path is tried first")
	})
}

func TestSharedPull(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		s := m.open()
		ctx, cancel := context.WithCancel(t.Context())
		first := start(ctx, s, withSecret(private, "a"))
		r := withSecret(private, "a")
		var pulling bool
		r.Pulling = func() { pulling = true }
		second := start(t.Context(), s, r)
		require.True(t, pulling)
		require.Equal(t, 1, m.pullCount())

		wrong := start(t.Context(), s, Request{Image: private, Namespace: "a", Secret: pullSecret("reg.test", "wrong")})
		stranger := start(t.Context(), s, Request{Image: private, Namespace: "b"})
		cancel()
		require.ErrorIs(t, <-first, context.Canceled)
		require.NoError(t, <-second)
		require.ErrorContains(t, <-wrong, "Unauthorized")
		require.ErrorContains(t, <-stranger, "Unauthorized")
		require.Equal(t, 3, m.pullCount())
	})
}

func TestLastRequestCancelsPull(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		s := m.open()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, try(ctx, s, Request{Image: public}), context.DeadlineExceeded)
		time.Sleep(time.Minute)
		require.False(t, m.has("public"))
		m.use(s, Request{Image: public})
	})
}

func TestParallelPullsAreBounded(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		s := m.open()
		m.load(public, "public")
		var results []<-chan error
		for i := range 3 * parallelPulls {
			name := fmt.Sprintf("reg.test/app:%d", i)
			m.push(name, name)
			results = append(results, start(t.Context(), s, withSecret(name, "a")))
		}
		began := time.Now()
		m.use(s, Request{Image: public})
		require.Zero(t, time.Since(began), "a present image needs no slot")
		for _, result := range results {
			require.NoError(t, <-result)
		}
		require.Equal(t, parallelPulls, m.peak)
	})
}

func TestRuntimeWithoutImages(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "images")
	s, err := Open(struct{ kruntime.Runtime }{}, Config{Dir: dir}) // any call of the runtime panics
	require.NoError(t, err)
	for _, name := range []string{"", "tool:latest"} {
		ref, release, err := s.Ensure(t.Context(), Request{Image: name, Always: true, Pulling: func() { t.Error("Pulling was called") }})
		require.NoError(t, err)
		require.Equal(t, name, ref)
		release()
	}
	require.ErrorContains(t, try(t.Context(), s, withSecret(private, "a")), `pull Secret "login": this runtime does not pull images`)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	s.Run(ctx)
	_, err = os.Stat(dir)
	require.ErrorIs(t, err, os.ErrNotExist)
}

func TestHungPullsHoldUpOnlyTheirNamespace(t *testing.T) {
	onMachine(t, func(t *testing.T, m *machine) {
		s, began := m.open(), time.Now()
		m.failCalls("PullImage", runtimetest.Fault{Delay: 100 * time.Hour})
		var hung []<-chan error
		for i := range parallelPulls {
			hung = append(hung, start(t.Context(), s, Request{Image: fmt.Sprint("hung.test/app:", i), Namespace: "a"}))
		}
		m.failCalls("PullImage", runtimetest.Fault{})
		var resumed []time.Duration
		waiting := func() func() { return func() { resumed = append(resumed, time.Since(began)) } }
		m.use(s, Request{Image: public, Namespace: "b", Waiting: waiting})
		require.Equal(t, pullTime, time.Since(began))

		m.use(s, Request{Image: public, Namespace: "a", Always: true, Waiting: waiting})
		require.Equal(t, []time.Duration{defaultPullTimeout}, resumed)
		for _, result := range hung {
			require.ErrorContains(t, <-result, "has not finished within 30m0s")
		}
		require.False(t, s.slots.Busy())
	})
}
