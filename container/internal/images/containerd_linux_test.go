package images

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	goruntime "runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/runtime/cri"
)

const manifestType = "application/vnd.oci.image.manifest.v1+json"

// registry serves one repository with basic authentication.
type registry struct {
	content    sync.Map // by tag or digest
	overloaded sync.Map // tags
}

// push adds a new image, and returns its ID and digest.
func (r *registry) push(t *testing.T, tag string) (id, digest string) {
	var layer bytes.Buffer
	archive := tar.NewWriter(&layer)
	require.NoError(t, archive.WriteHeader(&tar.Header{Name: rand.Text(), Mode: 0o644}))
	require.NoError(t, archive.Close())
	config := fmt.Sprintf(`{"architecture": %q, "os": "linux", "rootfs": {"type": "layers", "diff_ids": [%q]}}`,
		goruntime.GOARCH, idOf(layer.String()))
	manifest := fmt.Sprintf(`{"schemaVersion": 2, "mediaType": %q,
		"config": {"mediaType": "application/vnd.oci.image.config.v1+json", "digest": %q, "size": %d},
		"layers": [{"mediaType": "application/vnd.oci.image.layer.v1.tar", "digest": %q, "size": %d}]}`,
		manifestType, idOf(config), len(config), idOf(layer.String()), layer.Len())
	for _, blob := range []string{layer.String(), config, manifest} {
		r.content.Store(idOf(blob), blob)
	}
	r.content.Store(tag, manifest)
	return idOf(config), idOf(manifest)
}

func (r *registry) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if _, given, _ := req.BasicAuth(); given != password {
		w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	if _, ok := r.overloaded.Load(path.Base(req.URL.Path)); ok {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	content, ok := r.content.Load(path.Base(req.URL.Path))
	if !ok {
		http.NotFound(w, req)
		return
	}
	w.Header().Set("Content-Type", manifestType)
	w.Header().Set("Docker-Content-Digest", idOf(content.(string)))
	http.ServeContent(w, req, "", time.Time{}, strings.NewReader(content.(string)))
}

// TestImagesOnContainerd must run in the network namespace of containerd, which pulls from the test's loopback address.
func TestImagesOnContainerd(t *testing.T) {
	endpoint := os.Getenv("CONTAINER_RUNTIME_ENDPOINT")
	if endpoint == "" {
		t.Skip("no CONTAINER_RUNTIME_ENDPOINT: .ci/containerd DIR makes one")
	}
	ctx := t.Context()
	rt, err := cri.Dial(ctx, endpoint, cri.Config{SharedMachine: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, rt.Close(context.Background())) }()
	reg := &registry{}
	server := httptest.NewServer(reg)
	defer server.Close()
	host := server.Listener.Addr().String()
	repository := host + "/team/app"

	dir := t.TempDir()
	s, err := Open(rt, Config{Dir: dir})
	require.NoError(t, err)
	ensure := func(image, namespace, password string) (string, error) {
		r := Request{Image: image, Namespace: namespace}
		if password != "" {
			r.Secret = pullSecret(host, password)
		}
		ref, release, err := s.Ensure(ctx, r)
		if err == nil {
			release()
		}
		return ref, err
	}
	requireImage := func(want, image, namespace string) {
		t.Helper()
		ref, err := ensure(image, namespace, password)
		require.NoError(t, err)
		require.Equal(t, want, ref)
	}
	requireRejected := func(image, namespace, password string) {
		t.Helper()
		_, err := ensure(image, namespace, password)
		require.Error(t, err, image)
		require.False(t, isTransient(err), err)
		t.Log(err)
	}
	present := func(name string) bool {
		image, err := s.status(ctx, name)
		require.NoError(t, err)
		return image != nil
	}
	preloaded, err := rt.ListImages(ctx, nil)
	require.NoError(t, err)

	old, digest := reg.push(t, "latest")
	requireRejected(repository+":missing", "a", password)
	requireImage(old, repository, "a")
	current, _ := reg.push(t, "latest")
	requireImage(current, repository, "a")

	s, err = Open(rt, Config{Dir: dir})
	require.NoError(t, err)
	for _, name := range []string{repository, repository + ":latest", repository + "@" + digest, old, current[len("sha256:"):]} {
		requireRejected(name, "b", "")
	}
	requireRejected(repository, "b", "wrong-password")
	requireImage(current, repository, "c")

	reg.overloaded.Store("latest", true)
	requireImage(current, repository, "a")
	server.Close()
	requireImage(current, repository, "c")
	requireImage(old, repository+"@"+digest, "a")
	requireImage(old, old, "a")

	require.Positive(t, s.usedPercent(ctx))
	sandboxImage, err := s.sandboxImage(ctx)
	require.NoError(t, err)
	require.NotEmpty(t, sandboxImage)
	_, release, err := s.Ensure(ctx, Request{Image: current, Namespace: "a"})
	require.NoError(t, err)
	collectLater := func() {
		for id := range s.inventory.lastUsed {
			s.inventory.lastUsed[id] = time.Now().Add(-2 * maxUnused)
		}
		require.NoError(t, s.collect(ctx))
	}
	collectLater()
	require.False(t, present(old))
	require.True(t, present(current))
	release()
	collectLater()
	require.False(t, present(current))
	for _, image := range preloaded {
		require.True(t, present(image.Id))
	}
}
