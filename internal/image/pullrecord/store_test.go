package pullrecord

import (
	"context"
	"os"
	"path"
	"testing"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

type node struct {
	t      *testing.T
	store  *Store
	images []*runtimeapi.Image
}

func newNode(t *testing.T) *node {
	root, err := os.OpenRoot(t.TempDir())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, root.Close()) })
	return &node{t: t, store: New(root, "pulls")}
}

func (n *node) restart() { n.store = New(n.store.root, n.store.dir) }

func (n *node) list(context.Context) ([]*runtimeapi.Image, error) { return n.images, nil }

func (n *node) add(id, name string) *runtimeapi.Image {
	n.images = append(n.images, &runtimeapi.Image{Id: id, RepoTags: []string{name}})
	return n.images[len(n.images)-1]
}

func (n *node) pull(id, name string, secret *Secret) *runtimeapi.Image {
	p, err := n.store.Begin(n.t.Context(), name, secret != nil, n.list)
	require.NoError(n.t, err)
	defer p.Close()
	image := n.add(id, name)
	require.NoError(n.t, p.Succeeded(n.t.Context(), image, secret))
	return image
}

func (n *node) allows(name string, image *runtimeapi.Image, secrets ...Secret) bool {
	ok, err := n.store.Allows(n.t.Context(), name, image, secrets)
	require.NoError(n.t, err)
	return ok
}

func TestWhoMayUseAnImage(t *testing.T) {
	const name = "example.com/app:1"
	n := newNode(t)
	secret := NewSecret("a", "user", "password")
	image := n.pull("sha256:1", name, &secret)
	n.restart()
	require.True(t, n.allows(name, image, secret))
	require.True(t, n.allows("example.com/app@sha256:9", image, secret))
	require.False(t, n.allows(name, image))
	require.False(t, n.allows("sha256:1", image), "by its ID")
	require.False(t, n.allows(name, image, NewSecret("b", "user", "wrong")))
	require.True(t, n.allows(name, image, NewSecret("a", "user", "rotated")))
	require.True(t, n.allows(name, image, NewSecret("b", "user", "rotated")), "a copy of the rotated Secret")

	n.pull("sha256:1", "example.com/public:1", nil)
	require.True(t, n.allows("example.com/public:1", image))
	require.False(t, n.allows(name, image), "another repository is public")

	require.NoError(t, n.store.root.WriteFile(path.Join("pulls", recordFile("sha256:1")), nil, 0o600))
	require.False(t, n.allows(name, image, secret), "a corrupt record")
	n.pull("sha256:1", name, &secret)
	require.True(t, n.allows(name, image, secret))
}

func TestImagesWithoutASecretStayPublic(t *testing.T) {
	n := newNode(t)
	preloaded, anonymous := n.add("sha256:1", "old:1"), n.pull("sha256:2", "open:1", nil)
	require.NoDirExists(t, path.Join(n.store.root.Name(), "pulls"))
	n.pull("sha256:1", "old:1", new(NewSecret("a", "user", "password")))
	n.pull("sha256:2", "example.com/mirror:1", new(NewSecret("a", "user", "password")))
	require.True(t, n.allows("old:1", preloaded))
	require.True(t, n.allows("open:1", anonymous))
}

func TestACrashDuringAPullLeavesTheImageRestricted(t *testing.T) {
	n := newNode(t)
	old := n.add("sha256:0", "example.com/app:0")
	_, err := n.store.Begin(t.Context(), "example.com/app:1", true, n.list)
	require.NoError(t, err)
	image, other := n.add("sha256:1", "example.com/app:1"), n.add("sha256:2", "other:1")
	prune := func() { require.NoError(t, n.store.Prune(t.Context(), n.list)) }
	for _, step := range []func(){prune, n.restart, prune} {
		step()
		require.False(t, n.allows("example.com/app:1", image))
		require.False(t, n.allows("sha256:1", image))
		require.True(t, n.allows("example.com/app:0", old))
		require.True(t, n.allows("other:1", other))
	}
	n.images = nil
	prune()
	left, err := os.ReadDir(path.Join(n.store.root.Name(), "pulls"))
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestAnInterruptedPullStaysRestrictedWhenItsTagMoves(t *testing.T) {
	const name, byDigest = "example.com/app:1", "example.com/app@sha256:9"
	for _, how := range []string{"crash", "cancellation", "cancellation during the next pull"} {
		t.Run(how, func(t *testing.T) {
			n, secret := newNode(t), NewSecret("a", "user", "password")
			first, err := n.store.Begin(t.Context(), name, true, n.list)
			require.NoError(t, err)
			old := n.add("sha256:1", byDigest)
			switch how {
			case "crash":
				n.restart()
			case "cancellation":
				first.Close()
			}
			next, err := n.store.Begin(t.Context(), name, true, n.list)
			require.NoError(t, err)
			if how == "cancellation during the next pull" {
				first.Close()
			}
			current := n.add("sha256:2", name)
			require.NoError(t, next.Succeeded(t.Context(), current, &secret))
			next.Close()

			for range 2 {
				require.False(t, n.allows(byDigest, old))
				require.True(t, n.allows(name, current, secret))
				require.NoError(t, n.store.Prune(t.Context(), n.list))
			}
		})
	}
}
