package csi_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/internal/node/volumemount"
	"github.com/keelson-dev/keelson/kubelet/csi"
	"github.com/keelson-dev/keelson/kubelet/csi/csitest"
	"github.com/keelson-dev/keelson/kubelet/plugins"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// machine is the state that outlives a kubelet.
type machine struct {
	t       *testing.T
	root    *os.Root
	storage *csitest.Storage
	node    *csitest.Node
}

func newMachine(t *testing.T, c csitest.Config) *machine {
	dir := t.TempDir()
	c.Dir = filepath.Join(dir, "storage")
	require.NoError(t, os.Mkdir(filepath.Join(dir, "agent"), 0o755))
	root, err := os.OpenRoot(filepath.Join(dir, "agent"))
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, volumemount.Unmount(root.Name())) // left over from a failed test
		require.NoError(t, root.Close())
	})
	m := &machine{t: t, root: root, storage: csitest.New(c)}
	m.node = m.storage.Node("n1", nil)
	return m
}

// agent returns the manager of a kubelet that has just started. The previous kubelet is gone.
func (m *machine) agent() *csi.Manager {
	drivers := csi.NewDrivers(plugins.NewWatcher(filepath.Join(m.root.Name(), "plugins_registry"), zap.NewNop()),
		map[string]csi.Driver{csitest.Name: csitest.Driver{Storage: m.storage, Node: m.node}})
	m.t.Cleanup(drivers.Close)
	manager, err := csi.New(csi.Config{Root: m.root, Dir: "csi", Drivers: drivers})
	require.NoError(m.t, err)
	return manager
}

// volume creates a volume that is attached to the node.
func (m *machine) volume(block bool) (*csi.Volume, func(context.Context) (*csi.Details, error)) {
	capability := &spec.VolumeCapability{AccessMode: &spec.VolumeCapability_AccessMode{Mode: spec.VolumeCapability_AccessMode_SINGLE_NODE_WRITER},
		AccessType: &spec.VolumeCapability_Mount{Mount: &spec.VolumeCapability_MountVolume{}}}
	if block {
		capability.AccessType = &spec.VolumeCapability_Block{Block: &spec.VolumeCapability_BlockVolume{}}
	}
	made, err := m.storage.CreateVolume(m.t.Context(), &spec.CreateVolumeRequest{Name: "data", VolumeCapabilities: []*spec.VolumeCapability{capability}})
	require.NoError(m.t, err)
	at, err := m.storage.ControllerPublishVolume(m.t.Context(), &spec.ControllerPublishVolumeRequest{VolumeId: made.Volume.VolumeId, NodeId: "n1", VolumeCapability: capability})
	require.NoError(m.t, err)
	return &csi.Volume{Driver: csitest.Name, Handle: made.Volume.VolumeId, Name: "data", Attach: true, Block: block}, func(context.Context) (*csi.Details, error) {
		return &csi.Details{PublishContext: at.PublishContext}, nil
	}
}

// calls returns the calls to the Node service since the previous call.
func (m *machine) calls(from *int) []string {
	var out []string
	all := m.storage.Calls()
	for _, c := range all[*from:] {
		if strings.HasPrefix(c.Method, "Node") {
			out = append(out, c.Method)
		}
	}
	*from = len(all)
	return out
}

// clean checks that nothing is left of any volume.
func (m *machine) clean(manager *csi.Manager) {
	require.Empty(m.t, m.node.Published())
	require.Empty(m.t, m.node.Staged())
	require.Empty(m.t, manager.Pods())
	require.Empty(m.t, manager.Attached())
	require.NoError(m.t, filepath.WalkDir(m.root.Name(), func(path string, d os.DirEntry, err error) error {
		for _, left := range []string{".json", "mount", "globalmount", "n1"} {
			require.False(m.t, strings.HasSuffix(path, left), path)
		}
		return err
	}))
}

func TestMountAndRelease(t *testing.T) {
	m := newMachine(t, csitest.Config{})
	agent, seen := m.agent(), 0
	v, details := m.volume(false)
	require.NoError(t, os.WriteFile(filepath.Join(m.storage.Data(v.Handle), "file"), []byte("kept"), 0o600))
	m.calls(&seen)
	require.NoError(t, agent.Mount(t.Context(), "one", v, false, details))
	require.NoError(t, agent.Mount(t.Context(), "two", v, false, details))
	require.Equal(t, []string{"NodeStageVolume", "NodePublishVolume", "NodePublishVolume"}, m.calls(&seen))
	for _, pod := range []types.UID{"one", "two"} {
		text, err := os.ReadFile(filepath.Join(m.root.Name(), "pods", string(pod), "volumes/kubernetes.io~csi/data/mount/file"))
		require.NoError(t, err)
		require.Equal(t, "kept", string(text))
	}
	require.Equal(t, []csi.Handle{{Driver: csitest.Name, Handle: v.Handle}}, agent.Attached())

	// The next kubelet leaves existing mounts alone.
	agent = m.agent()
	require.Equal(t, []types.UID{"one", "two"}, agent.Pods())
	require.NoError(t, agent.Mount(t.Context(), "one", v, false, details))
	require.Empty(t, m.calls(&seen))
	require.NoError(t, agent.Mount(t.Context(), "one", v, true, details))
	require.Equal(t, []string{"NodeStageVolume", "NodePublishVolume"}, m.calls(&seen))

	require.NoError(t, agent.Release(t.Context(), "one"))
	require.Equal(t, []string{"NodeUnpublishVolume"}, m.calls(&seen))
	require.NoError(t, agent.Release(t.Context(), "two"))
	require.Equal(t, []string{"NodeUnpublishVolume", "NodeUnstageVolume"}, m.calls(&seen))
	m.clean(agent)
	require.FileExists(t, filepath.Join(m.storage.Data(v.Handle), "file"))
}

// TestAnAgentEndsAnywhere stops the kubelet before and after each call to the driver, and drops the response.
func TestAnAgentEndsAnywhere(t *testing.T) {
	for _, block := range []bool{false, true} {
		for _, stays := range []bool{true, false} { // whether the pod stays while no kubelet runs
			for at := range 4 {
				for _, done := range []bool{false, true} {
					t.Run(fmt.Sprintf("block %v, pod stays %v, call %d, done %v", block, stays, at, done), func(t *testing.T) {
						m := newMachine(t, csitest.Config{})
						v, details := m.volume(block)
						calls, ended := 0, errors.New("the agent has ended")
						m.storage.SetFault(func(_ context.Context, _ csitest.Call, after bool) error {
							if after != done {
								return nil
							}
							if calls++; calls == at+1 {
								return ended
							}
							return nil
						})
						agent := m.agent()
						err := agent.Mount(t.Context(), "pod", v, false, details)
						if err == nil {
							err = agent.Release(t.Context(), "pod")
						}
						require.ErrorContains(t, err, ended.Error())

						agent = m.agent()
						require.Equal(t, []types.UID{"pod"}, agent.Pods())
						require.NotEmpty(t, agent.Attached())
						if stays {
							require.NoError(t, agent.Mount(t.Context(), "pod", v, false, details))
							require.Len(t, m.node.Published(), 1)
							_, err := os.Stat(filepath.Join(m.root.Name(), v.Target("pod")))
							require.NoError(t, err)
						}
						require.NoError(t, agent.Release(t.Context(), "pod"))
						m.clean(agent)
						m.clean(m.agent())
					})
				}
			}
		}
	}
}

// broken is an unfinished driver.
type broken struct {
	csitest.Driver
}

func (broken) NodeStageVolume(context.Context, *spec.NodeStageVolumeRequest) (*spec.NodeStageVolumeResponse, error) {
	panic("not yet")
}

func TestDriversThatFail(t *testing.T) {
	m := newMachine(t, csitest.Config{})
	v, details := m.volume(false)
	drivers := csi.NewDrivers(plugins.NewWatcher(t.TempDir(), zap.NewNop()), map[string]csi.Driver{csitest.Name: broken{csitest.Driver{Storage: m.storage, Node: m.node}}})
	defer drivers.Close()
	agent, err := csi.New(csi.Config{Root: m.root, Dir: "csi", Drivers: drivers})
	require.NoError(t, err)
	require.ErrorContains(t, agent.Mount(t.Context(), "pod", v, false, details), "CSI driver csitest.example.com: NodeStageVolume: rpc error: code = Internal desc = it panicked: not yet")
	require.NoError(t, agent.Release(t.Context(), "pod"))
	v.Driver = "other.example.com"
	require.ErrorContains(t, agent.Mount(t.Context(), "pod", v, false, details), "CSI driver other.example.com is not registered on this node")
	require.NoError(t, agent.Release(t.Context(), "pod"), "nothing was asked of it")
	m.clean(agent)

	nameless := csi.NewDrivers(plugins.NewWatcher(t.TempDir(), zap.NewNop()), map[string]csi.Driver{csitest.Name: csitest.Driver{Storage: m.storage, Node: m.storage.Node("", nil)}})
	defer nameless.Close()
	_, err = nameless.Can(t.Context(), csitest.Name, csi.CanExpand)
	require.EqualError(t, err, "driver csitest.example.com: NodeGetInfo: want a node_id")
}

func TestBrokenMountIsStillReleased(t *testing.T) {
	m := newMachine(t, csitest.Config{Links: true})
	v, details := m.volume(false)
	require.NoError(t, m.agent().Mount(t.Context(), "one", v, false, details))

	// While the kubelet starts, looking at the target fails with an error other than "does not exist".
	require.NoError(t, m.root.Rename("pods", "away"))
	require.NoError(t, m.root.Symlink("pods", "pods"))
	agent := m.agent()
	require.NoError(t, m.root.Remove("pods"))
	require.NoError(t, m.root.Rename("away", "pods"))

	require.False(t, agent.Mounted("one", v))
	require.Equal(t, []csi.Handle{{Driver: csitest.Name, Handle: v.Handle}}, agent.Attached())
	require.NoError(t, agent.Release(t.Context(), "one"))
	m.clean(agent)
}

func TestRejectedRequestIsNotUndone(t *testing.T) {
	for _, step := range []string{"stage", "publish"} {
		t.Run(step, func(t *testing.T) {
			m := newMachine(t, csitest.Config{Links: true})
			v, details := m.volume(false)
			attempt := func(code codes.Code) {
				m.storage.SetFault(func(_ context.Context, c csitest.Call, _ bool) error {
					if strings.Contains(strings.ToLower(c.Method), step) {
						return status.Error(code, "malformed handle")
					}
					return nil
				})
				require.Equal(t, code, status.Code(m.agent().Mount(t.Context(), "pod", v, false, details)))
			}
			attempt(codes.InvalidArgument)
			attempt(codes.InvalidArgument)
			require.NoError(t, m.agent().Release(t.Context(), "pod"))
			m.clean(m.agent())

			attempt(codes.DeadlineExceeded)
			attempt(codes.InvalidArgument)
			require.Error(t, m.agent().Release(t.Context(), "pod"), "the first attempt may have taken effect")
		})
	}
}
