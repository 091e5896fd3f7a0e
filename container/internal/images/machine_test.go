package images

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/image/imageref"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	public   = "reg.test/public:1"
	private  = "reg.test/private:1"
	password = "correct-horse"
	pullTime = 10 * time.Second
)

var errUnreachable = errors.New(`failed to do request: Head "https://reg.test/v2/": dial tcp: connect: network is unreachable`)

// machine is the fake runtime with a registry, and with IDs, digests and tags as containerd has them. The repositories whose name
// contains "private" need the password.
type machine struct {
	*runtimetest.Runtime
	t   *testing.T
	dir string

	mu           sync.Mutex
	registry     map[string]string // the content by tag
	local        map[string]string // the ID by tag, digest or ID
	pinned       map[string]bool
	sandboxImage string
	pullErr      error         // fails each pull
	linger       time.Duration // between storing an image and returning from PullImage
	basePercent  float64       // of the disk; each image takes 4 more
	pulls        int
	active, peak int
}

// onMachine runs a test in virtual time.
func onMachine(t *testing.T, test func(t *testing.T, m *machine)) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{
			Runtime: runtimetest.New(runtimetest.Config{PullTime: pullTime}), t: t, dir: t.TempDir(),
			registry: map[string]string{public: "public", private: "private"}, local: map[string]string{}, pinned: map[string]bool{},
		}
		defer func() { require.NoError(t, m.Close(context.Background())) }()
		test(t, m)
	})
}

func idOf(content string) string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(content))) }

func digestOf(name, content string) string {
	return imageref.Repository(name) + "@" + idOf("manifest of "+content)
}

func normalize(name string) string {
	if isID(name) {
		return "sha256:" + strings.TrimPrefix(name, "sha256:")
	}
	if _, digest, ok := strings.Cut(name, "@"); ok {
		return imageref.Repository(name) + "@" + digest
	}
	if _, tag, ok := strings.Cut(name, ":"); ok {
		return imageref.Repository(name) + ":" + tag
	}
	return imageref.Repository(name) + ":latest"
}

func pullSecret(registry, password string) *corev1.Secret {
	config := fmt.Sprintf(`{"auths": {%q: {"username": "robot", "password": %q}}}`, registry, password)
	return &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Name: "login"}, Type: corev1.SecretTypeDockerConfigJson,
		Data: map[string][]byte{corev1.DockerConfigJsonKey: []byte(config)},
	}
}

func withSecret(image, namespace string) Request {
	return Request{Image: image, Namespace: namespace, Secret: pullSecret("reg.test", password)}
}

func (m *machine) locked(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (m *machine) push(name, content string) {
	m.locked(func() { m.registry[normalize(name)] = content })
}
func (m *machine) failPulls(err error) { m.locked(func() { m.pullErr = err }) }

func (m *machine) load(name, content string) {
	m.locked(func() {
		for _, ref := range []string{normalize(name), digestOf(name, content), idOf(content)} {
			m.local[ref] = idOf(content)
		}
	})
}

func (m *machine) has(content string) (ok bool) {
	m.locked(func() { _, ok = m.local[idOf(content)] })
	return ok
}

func (m *machine) pullCount() (n int) {
	m.locked(func() { n = m.pulls })
	return n
}

func (m *machine) failCalls(method string, fault runtimetest.Fault) {
	m.SetFault(func(c runtimetest.Call) runtimetest.Fault {
		if c.Method == method {
			return fault
		}
		return runtimetest.Fault{}
	})
}

// open starts an agent's Store. Calling it again without stop is a crash.
func (m *machine) open() *Store {
	s, err := Open(m, Config{Dir: m.dir})
	require.NoError(m.t, err)
	s.diskUsage = func(string) (percent float64, _ error) {
		m.locked(func() { percent = m.basePercent + 4*float64(len(m.images())) })
		return percent, nil
	}
	return s
}

func (m *machine) run(s *Store) (stop func()) {
	ctx, cancel := context.WithCancel(m.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { s.Run(ctx) })
	return func() {
		cancel()
		wg.Wait()
	}
}

// use ensures and releases an image, and returns its reference.
func (m *machine) use(s *Store, r Request) string {
	m.t.Helper()
	ref, release, err := s.Ensure(m.t.Context(), r)
	require.NoError(m.t, err)
	release()
	return ref
}

func try(ctx context.Context, s *Store, r Request) error {
	_, release, err := s.Ensure(ctx, r)
	if err == nil {
		release()
	}
	return err
}

func start(ctx context.Context, s *Store, r Request) <-chan error {
	result := make(chan error, 1)
	go func() { result <- try(ctx, s, r) }()
	synctest.Wait()
	return result
}

func (m *machine) Capabilities() kruntime.Capabilities { return kruntime.Capabilities{Images: true} }

func (m *machine) PullImage(
	ctx context.Context, spec *runtimeapi.ImageSpec, auth *runtimeapi.AuthConfig, _ *runtimeapi.PodSandboxConfig,
) (string, error) {
	m.locked(func() {
		m.pulls++
		m.active++
		m.peak = max(m.peak, m.active)
	})
	defer m.locked(func() { m.active-- })
	if _, err := m.Runtime.PullImage(ctx, spec, auth, nil); err != nil {
		return "", err
	}
	m.mu.Lock()
	content, found := m.registry[normalize(spec.Image)]
	err, linger := m.pullErr, m.linger
	m.mu.Unlock()
	switch {
	case err != nil:
		return "", err
	case strings.Contains(spec.Image, "private") && auth.GetPassword() != password:
		return "", fmt.Errorf("401 Unauthorized: rejected %q", auth.GetPassword())
	case !found:
		return "", status.Error(codes.NotFound, "not found")
	}
	m.load(spec.Image, content)
	select {
	case <-time.After(linger):
		return digestOf(spec.Image, content), nil
	case <-ctx.Done():
		return "", status.FromContextError(ctx.Err()).Err()
	}
}

// images is called with mu held.
func (m *machine) images() map[string]*runtimeapi.Image {
	images := map[string]*runtimeapi.Image{}
	for ref, id := range m.local {
		if images[id] == nil {
			images[id] = &runtimeapi.Image{Id: id, Pinned: m.pinned[id]}
		}
		if strings.Contains(ref, "@") {
			images[id].RepoDigests = append(images[id].RepoDigests, ref)
		} else if ref != id {
			images[id].RepoTags = append(images[id].RepoTags, ref)
		}
	}
	return images
}

func (m *machine) ListImages(ctx context.Context, filter *runtimeapi.ImageFilter) (list []*runtimeapi.Image, err error) {
	m.locked(func() { list = slices.Collect(maps.Values(m.images())) })
	_, err = m.Runtime.ListImages(ctx, filter)
	return list, err
}

func (m *machine) ImageStatus(ctx context.Context, spec *runtimeapi.ImageSpec, verbose bool) (*runtimeapi.ImageStatusResponse, error) {
	response := &runtimeapi.ImageStatusResponse{}
	m.locked(func() { response.Image = m.images()[m.local[normalize(spec.Image)]] })
	_, err := m.Runtime.ImageStatus(ctx, spec, verbose) // a delay makes the response stale
	return response, err
}

func (m *machine) RemoveImage(ctx context.Context, spec *runtimeapi.ImageSpec) error {
	if err := m.Runtime.RemoveImage(ctx, spec); err != nil {
		return err
	}
	m.locked(func() { maps.DeleteFunc(m.local, func(_, id string) bool { return id == spec.Image }) })
	return nil
}

func (m *machine) Status(ctx context.Context, verbose bool) (*runtimeapi.StatusResponse, error) {
	response, err := m.Runtime.Status(ctx, verbose)
	if err == nil {
		m.locked(func() {
			response.Info = map[string]string{"config": fmt.Sprintf(`{"sandboxImage": %q}`, m.sandboxImage)}
		})
	}
	return response, err
}
