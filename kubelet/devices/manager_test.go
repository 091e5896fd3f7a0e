package devices_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/kubelet/devices"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// gpus is a driver that records its calls, and fails on request.
type gpus struct {
	calls []string
	fails error
}

func (g *gpus) Prepare(_ context.Context, c *resourcev1.ResourceClaim) ([]devices.Device, error) {
	g.calls = append(g.calls, "+"+c.Name)
	return []devices.Device{{Requests: []string{"r/big"}, CDI: []string{"example.com/gpu=0"}}}, g.fails
}

func (g *gpus) Unprepare(_ context.Context, c devices.Claim) error {
	g.calls = append(g.calls, "-"+c.Namespace+"/"+c.Name)
	return g.fails
}

func claim(name string, skip ...resourcev1.SkipNodeOperation) *resourcev1.ResourceClaim {
	c := &resourcev1.ResourceClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: name, UID: types.UID("uid-" + name)}}
	c.Status.Allocation = &resourcev1.AllocationResult{Devices: resourcev1.DeviceAllocationResult{Results: []resourcev1.DeviceRequestAllocationResult{
		{Request: "r/big", Driver: "gpu.example.com", Pool: "p", Device: "0", SkipNodeOperations: skip}, {Request: "r/big", Driver: "gpu.example.com", Pool: "p", Device: "1", SkipNodeOperations: skip},
	}}}
	return c
}

func TestManager(t *testing.T) {
	dir, driver := t.TempDir(), &gpus{}
	root, err := os.OpenRoot(dir)
	require.NoError(t, err)
	defer root.Close()
	start := func() *devices.Manager {
		m, err := devices.New(root, "devices", func(_ context.Context, name string) (devices.Driver, error) {
			require.Equal(t, "gpu.example.com", name)
			return driver, nil
		})
		require.NoError(t, err)
		return m
	}
	called := func(want ...string) {
		t.Helper()
		require.Equal(t, want, driver.calls)
		driver.calls = nil
	}
	ctx, m := t.Context(), start()

	require.NoError(t, m.Prepare(ctx, "one", []*resourcev1.ResourceClaim{claim("a"), claim("b")}))
	called("+a", "+b")
	require.NoError(t, m.Prepare(ctx, "two", []*resourcev1.ResourceClaim{claim("a")}))
	called() // it is ready
	require.Equal(t, []types.UID{"one", "two"}, m.Pods())
	require.Len(t, m.Of("one"), 2)
	d := m.Of("two")["a"][0]
	require.Equal(t, []string{"example.com/gpu=0"}, d.CDI)
	require.True(t, d.For("r") && d.For("r/big") && d.For(""))
	require.False(t, d.For("q"))

	require.NoError(t, m.Release(ctx, "one"))
	called("-ns/b") // a has another user

	driver.fails = errors.New("busy")
	require.ErrorContains(t, m.Release(ctx, "two"), "resourceclaim a: driver gpu.example.com: busy")
	require.ErrorContains(t, m.Prepare(ctx, "three", []*resourcev1.ResourceClaim{claim("c")}), "resourceclaim c: driver gpu.example.com: busy")
	called("-ns/a", "+c")

	// The next kubelet knows what the last one started, and calls the drivers again.
	driver.fails, m = nil, start()
	require.Equal(t, []types.UID{"three", "two"}, m.Pods())
	require.Equal(t, []string{"example.com/gpu=0"}, m.Of("two")["a"][0].CDI)
	require.NoError(t, m.Prepare(ctx, "two", []*resourcev1.ResourceClaim{claim("a")}))
	called("+a")
	require.NoError(t, m.Release(ctx, "two"))
	require.NoError(t, m.Release(ctx, "three"))
	called("-ns/a", "-ns/c")
	require.NoError(t, m.Release(ctx, "three"))
	called()

	require.NoError(t, m.Prepare(ctx, "four", []*resourcev1.ResourceClaim{claim("d", resourcev1.SkipNodeOperationNodePrepareResources)}))
	called()
	require.NoError(t, m.Release(ctx, "four"))
	called("-ns/d")

	files, err := os.ReadDir(filepath.Join(dir, "devices"))
	require.NoError(t, err)
	require.Empty(t, files)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "devices/x.json"), []byte("{"), 0o600))
	m, err = devices.New(root, "devices", nil)
	require.ErrorContains(t, err, "devices: x.json: unexpected end of JSON input")
	require.Empty(t, m.Pods())
}

// absent is a driver that was never initialized.
type absent struct{ gpus }

func TestADriverThatPanics(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	require.NoError(t, err)
	defer root.Close()
	m, err := devices.New(root, "devices", func(context.Context, string) (devices.Driver, error) { return (*absent)(nil), nil })
	require.NoError(t, err)
	require.ErrorContains(t, m.Prepare(t.Context(), "pod", []*resourcev1.ResourceClaim{claim("a")}), "driver gpu.example.com panicked: ")
	require.ErrorContains(t, m.Release(t.Context(), "pod"), "driver gpu.example.com panicked: ")
}

func TestDriverThatNeverRegisteredHoldsNoPod(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	require.NoError(t, err)
	defer root.Close()
	missing := errors.New("not registered")
	m, err := devices.New(root, "devices", func(context.Context, string) (devices.Driver, error) { return nil, missing })
	require.NoError(t, err)
	require.ErrorIs(t, m.Prepare(t.Context(), "pod", []*resourcev1.ResourceClaim{claim("a")}), missing)
	require.NoError(t, m.Release(t.Context(), "pod"))
	require.Empty(t, m.Pods())
}
