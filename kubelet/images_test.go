package kubelet

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/runtime/cri"
)

func TestUnusedImages(t *testing.T) {
	list := []*runtimeapi.Image{
		{Id: "sha256:a", RepoTags: []string{"example.com/a:1"}, Size: 10},
		{Id: "sha256:b", RepoDigests: []string{"example.com/b@sha256:1"}, Size: 20},
		{Id: "sha256:c", Size: 30},
		{Id: "sha256:pause", RepoTags: []string{"example.com/pause:3"}, Size: 1},
		{Id: "sha256:kept", Size: 1, Pinned: true},
	}
	at := func(minute int) time.Time { return epoch.Add(time.Duration(minute) * time.Minute) }
	chosen := func(images map[string]image, need int64, now time.Time) string {
		out := ""
		for _, i := range dispensable(images, need, now) {
			out += i.id[len("sha256:"):]
		}
		return out
	}
	uses := func(names ...*runtimeapi.Container) []*runtimeapi.Container { return names }
	a, b := &runtimeapi.Container{Image: &runtimeapi.ImageSpec{Image: "example.com/a:1"}}, &runtimeapi.Container{ImageRef: "example.com/b@sha256:1"}
	images := imagesOf(list, uses(a, b), "example.com/pause:3", nil, at(0))
	require.Empty(t, chosen(images, 100, at(1)), "c may be about to be used")
	require.Equal(t, "c", chosen(images, 100, at(2)))
	images = imagesOf(list, uses(a), "example.com/pause:3", images, at(5))
	require.Equal(t, "c", chosen(images, 100, at(6)))
	images = imagesOf(list, nil, "example.com/pause:3", images, at(8))
	require.Equal(t, "bca", chosen(images, 100, at(10)), "b and c have not been used since 0, a until 5")
	require.Equal(t, "bc", chosen(images, 31, at(10)))
	require.Equal(t, "b", chosen(images, 20, at(10)))
	require.Empty(t, chosen(images, 0, at(10)))
	images = imagesOf(list, uses(&runtimeapi.Container{ImageId: "sha256:c"}), "example.com/pause:3", images, at(11))
	require.Equal(t, "ba", chosen(images, 100, at(13)), "c is in use again")
}

func TestNodeImages(t *testing.T) {
	list := []*runtimeapi.Image{
		{Id: "sha256:none", Size: 5},
		{Id: "name", RepoTags: []string{"name"}, Size: 1},
		{Id: "sha256:a", RepoTags: []string{"a:1", "a:2", "a:3", "a:4", "a:5"}, RepoDigests: []string{"a@sha256:1"}, Size: 10},
	}
	for i := range 60 {
		list = append(list, &runtimeapi.Image{RepoTags: []string{fmt.Sprint("b:", i)}, Size: uint64(100 + i)})
	}
	images := nodeImages(list)
	require.Len(t, images, 50)
	require.Equal(t, corev1.ContainerImage{Names: []string{"b:59"}, SizeBytes: 159}, images[0])
	require.Equal(t, []corev1.ContainerImage{{Names: []string{"a@sha256:1", "a:1", "a:2", "a:3", "a:4"}, SizeBytes: 10}}, nodeImages(list[:3]))
}

func TestExcess(t *testing.T) {
	for free, want := range map[int64]int64{500: 0, 151: 0, 150: 50, 100: 100, 0: 200} {
		require.Equal(t, want, excess(diskUse{size: 1000, free: free}), free)
	}
	require.Zero(t, excess(diskUse{}))
}

// TestImagesOnContainerd uses a real runtime, whose only image (.ci/containerd) is the sandbox image: no container uses it, but no pod
// could start without it.
func TestImagesOnContainerd(t *testing.T) {
	endpoint := os.Getenv("CONTAINER_RUNTIME_ENDPOINT")
	if endpoint == "" {
		t.Skip("no CONTAINER_RUNTIME_ENDPOINT: .ci/containerd DIR makes one")
	}
	containers, err := cri.Dial(t.Context(), endpoint, cri.Config{SharedMachine: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, containers.Close(context.Background())) }()
	k, err := New(struct{ client.Client }{}, containers, Config{NodeName: "n1", Root: t.TempDir()})
	require.NoError(t, err)
	keeper := imageKeeper{kubelet: k}
	disk, err := keeper.look(t.Context())
	require.NoError(t, err)
	require.Positive(t, disk.size)
	require.NotEmpty(t, keeper.images)
	require.Empty(t, dispensable(keeper.images, disk.size, time.Now().Add(time.Hour)))
	require.NotEmpty(t, k.nodeStatus(t.Context()).Images)
}
