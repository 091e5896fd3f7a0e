package kubelet

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

func TestUserNamespace(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	require.NoError(t, err)
	defer func() { require.NoError(t, root.Close()) }()
	able := &features{containers: true, ownUsers: map[string]bool{"": true}}
	first := func(k *Kubelet, uid types.UID) uint32 {
		pod := podWith(t, `hostUsers: false`)
		pod.UID = uid
		ns, err := k.userNamespace(t.Context(), pod, able)
		require.NoError(t, err)
		require.Equal(t, runtimeapi.NamespaceMode_POD, ns.Mode)
		require.Equal(t, ns.Uids, ns.Gids)
		require.Len(t, ns.Uids, 1)
		require.Equal(t, []uint32{0, 65536}, []uint32{ns.Uids[0].ContainerId, ns.Uids[0].Length})
		return ns.Uids[0].HostId
	}
	k := &Kubelet{root: root, logger: zap.NewNop()}
	require.EqualValues(t, 65536, first(k, "a"))
	require.EqualValues(t, 131072, first(k, "b"))
	k = &Kubelet{root: root, logger: zap.NewNop()} // the kubelet has restarted
	require.EqualValues(t, 131072, first(k, "b"))
	require.EqualValues(t, 196608, first(k, "c"))
	require.NoError(t, root.RemoveAll(podDir("a")))
	require.EqualValues(t, 65536, first(k, "d"), "a pod has left it")

	require.NoError(t, root.WriteFile(idsFile("b"), []byte("1000"), 0o600))
	require.NoError(t, root.WriteFile(idsFile("c"), nil, 0o600))
	require.EqualValues(t, 131072, first(k, "e"), "corrupt records do not stop other pods")
	require.EqualValues(t, 196608, first(k, "b"))
	require.EqualValues(t, 262144, first(k, "c"))
	require.EqualValues(t, 196608, first(k, "b"), "the record was rewritten")

	for _, spec := range []string{`{}`, `hostUsers: true`} {
		ns, err := k.userNamespace(t.Context(), podWith(t, spec), able)
		require.NoError(t, err)
		require.Nil(t, ns)
	}
	_, err = k.userNamespace(t.Context(), podWith(t, `hostUsers: false`), &features{containers: true, ownUsers: map[string]bool{"other": true}})
	require.ErrorContains(t, err, "hostUsers: false: the runtime does not support user namespaces")
	ns, err := k.userNamespace(t.Context(), podWith(t, `hostUsers: false`), &features{})
	require.NoError(t, err)
	require.Nil(t, ns, "plain processes")
}
