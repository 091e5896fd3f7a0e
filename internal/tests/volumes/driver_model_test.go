package volumes_test

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/controller/volumeattachment"
	"github.com/keelson-dev/keelson/controller/volumebinding"
	"github.com/keelson-dev/keelson/controller/volumedriver"
	"github.com/keelson-dev/keelson/controller/volumeprotection"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/kubelet"
	kcsi "github.com/keelson-dev/keelson/kubelet/csi"
	"github.com/keelson-dev/keelson/kubelet/csi/csitest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
	"github.com/keelson-dev/keelson/scheduler"
	"github.com/keelson-dev/keelson/scheduler/plugins"
)

var (
	seeds = flag.Int("seeds", 4, "how many random sequences TestModel plays")
	seed  = flag.Uint64("seed", 0, "the only `sequence` that TestModel plays")
)

// model is the user's view: the existing claims with their sizes, and the pods that use them.
type model struct {
	*controllertest.ControlPlane
	t      *testing.T
	random *rand.Rand
	disks  *csitest.Storage
	stop   func()

	claims map[string]string // sizes by name
	pods   map[string]string // claims by the name of a pod
	made   int

	mu     sync.Mutex
	unruly *rand.Rand              // decides how the driver fails; nil means that it does not
	owner  map[types.UID]types.UID // claims by the UID of a pod
	data   map[string]types.UID    // the owner of the data in each volume
	wrong  []string                // volumes that were mounted for the wrong owner
}

func TestModel(t *testing.T) {
	testenv.Long(t)
	if *seed > 0 {
		play(t, *seed)
		return
	}
	testenv.Long(t)
	for i := range *seeds {
		t.Run(fmt.Sprint(i+1), func(t *testing.T) { play(t, uint64(i+1)) })
	}
}

func play(t *testing.T, seed uint64) {
	synctest.Test(t, func(t *testing.T) {
		m := &model{
			ControlPlane: controllertest.New(t), t: t, random: rand.New(rand.NewPCG(seed, 1)), claims: map[string]string{}, pods: map[string]string{},
			disks: csitest.New(csitest.Config{Dir: t.TempDir(), Links: true}), owner: map[types.UID]types.UID{}, data: map[string]types.UID{},
		}
		m.disks.SetFault(m.meet)
		m.Start()
		m.begin()
		defer func() { m.stop() }()
		for range 60 {
			m.act()
			<-time.After(time.Duration(m.random.IntN(4000)) * time.Millisecond)
			require.Empty(t, m.disks.Torn(), "detached from a node that had it mounted")
		}
		m.check()
	})
}

// begin starts a cluster of three machines in two zones.
func (m *model) begin() {
	m.Apply(`
{apiVersion: v1, kind: Namespace, metadata: {name: kube-system}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: kube-node-lease}}`)
	for i, name := range []string{"a", "b", "c"} {
		node := csitest.Driver{Storage: m.disks, Node: m.disks.Node("disk-"+name, map[string]string{"example.com/zone": fmt.Sprint(i / 2)})}
		k, err := kubelet.New(m.Client, runtimetest.New(runtimetest.Config{}), kubelet.Config{
			NodeName: name, Root: m.t.TempDir(), Address: "10.0.0.1", CSIDrivers: map[string]kcsi.Driver{csitest.Name: node},
		})
		require.NoError(m.t, err)
		m.Run(k)
	}
	s, err := scheduler.New(m.Client, plugins.Default(), scheduler.Config{})
	require.NoError(m.t, err)
	m.Run(s)
	for name, more := range map[string]string{"fast": "", "late": "volumeBindingMode: WaitForFirstConsumer", "kept": "reclaimPolicy: Retain"} {
		m.Apply(fmt.Sprintf(`{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: %s}, provisioner: %s, allowVolumeExpansion: true, %s}`, name, csitest.Name, more))
	}
	m.restart()
}

// restart stops the controllers at any point, and starts new ones.
func (m *model) restart() {
	if m.stop != nil {
		m.stop()
	}
	manager, err := controller.NewManager(m.Faults.Wrap(m.Client), controller.ManagerConfig{})
	require.NoError(m.t, err)
	require.NoError(m.t, volumebinding.New(manager))
	require.NoError(m.t, volumeprotection.New(manager))
	require.NoError(m.t, volumeattachment.New(manager))
	require.NoError(m.t, volumedriver.New(manager, volumedriver.Config{Name: csitest.Name, Controller: m.disks, Timeout: 5 * time.Second}))
	ctx, cancel := context.WithCancel(m.Context())
	done := make(chan error, 1)
	go func() { done <- manager.Run(ctx) }()
	m.stop = func() {
		cancel()
		require.NoError(m.t, <-done)
		require.Zero(m.t, manager.Panics())
	}
}

// meet is called for each call of the driver.
func (m *model) meet(ctx context.Context, c csitest.Call, done bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r, ok := c.Request.(*csi.NodePublishVolumeRequest); ok && done {
		pod, _, _ := strings.Cut(r.TargetPath[strings.Index(r.TargetPath, "/pods/")+len("/pods/"):], string(filepath.Separator))
		claim := m.owner[types.UID(pod)]
		if old, ok := m.data[c.Volume]; ok && old != claim {
			m.wrong = append(m.wrong, c.Volume)
		}
		m.data[c.Volume] = claim
	}
	if m.unruly != nil && m.unruly.IntN(4) == 0 && !strings.HasPrefix(c.Method, "Node") {
		return status.Error(codes.Unavailable, "the line is cut")
	}
	return nil
}

func pick(r *rand.Rand, from map[string]string) string {
	names := slices.Sorted(maps.Keys(from))
	if len(names) == 0 {
		return ""
	}
	return names[r.IntN(len(names))]
}

// act performs a user's action, or causes an event in the cluster.
func (m *model) act() {
	m.made++
	claim, pod := pick(m.random, m.claims), pick(m.random, m.pods)
	switch n := m.random.IntN(22); {
	case n > 19:
		m.free()
	case n < 5:
		name, class := fmt.Sprint("claim-", m.random.IntN(8)), []string{"fast", "late", "kept"}[m.random.IntN(3)]
		if controllertest.Exists(m.ControlPlane, kind.PersistentVolumeClaim, "default", name) {
			return
		}
		m.Apply(fmt.Sprintf(`{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: %s}, spec: {storageClassName: %s, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}`, name, class))
		m.claims[name] = "1Gi"
	case n < 11 && claim != "":
		m.pod(fmt.Sprint("pod-", m.made), claim)
	case n < 14 && pod != "":
		m.remove(pod)
	case n < 16 && claim != "":
		for name, uses := range m.pods {
			if uses == claim {
				m.remove(name)
			}
		}
		controllertest.Delete(m.ControlPlane, kind.PersistentVolumeClaim, "default", claim)
		delete(m.claims, claim)
	case n < 17 && claim != "":
		if controllertest.Get(m.ControlPlane, kind.PersistentVolumeClaim, "default", claim).Status.Phase == corev1.ClaimBound {
			m.claims[claim] = fmt.Sprint(2+m.made, "Gi")
			controllertest.Mutate(m.ControlPlane, kind.PersistentVolumeClaim, "default", claim, func(c *corev1.PersistentVolumeClaim) {
				c.Spec.Resources.Requests[corev1.ResourceStorage] = resource.MustParse(m.claims[claim])
			})
		}
	case n < 18:
		m.mu.Lock()
		if m.unruly == nil {
			m.unruly = rand.New(rand.NewPCG(m.random.Uint64(), 2))
		} else {
			m.unruly = nil
		}
		m.mu.Unlock()
	case n < 19:
		m.Faults.Inject(controllertest.Fault{
			Verb: []client.Verb{client.Update, client.Create, client.Get, client.Delete}[m.random.IntN(4)], Count: 1 + m.random.IntN(3),
			Err: apierrors.NewInternalError(fmt.Errorf("injected")), LoseReply: m.random.IntN(2) == 0,
		})
	default:
		m.restart()
	}
}

// free acts as an administrator who makes a released volume available again, so that its next claim also gets its data. A volume that is
// about to be removed is left alone.
func (m *model) free() {
	for _, v := range controllertest.List(m.ControlPlane, kind.PersistentVolume, "") {
		if v.Status.Phase != corev1.VolumeReleased {
			continue
		}
		_, err := client.For(m.Client, kind.PersistentVolume).Mutate(m.Context(), "", v.Name, func(now *corev1.PersistentVolume) error {
			if now.Spec.ClaimRef != nil && now.Spec.ClaimRef.UID == v.Spec.ClaimRef.UID {
				now.Spec.ClaimRef = nil
			}
			return nil
		})
		require.NoError(m.t, client.IgnoreNotFound(err))
		m.mu.Lock()
		delete(m.data, v.Spec.CSI.VolumeHandle)
		m.mu.Unlock()
		return
	}
}

func (m *model) pod(name, claim string) {
	c := controllertest.Get(m.ControlPlane, kind.PersistentVolumeClaim, "default", claim)
	p := controllertest.Create(m.ControlPlane, kind.Pod, &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name},
		Spec: corev1.PodSpec{
			Containers: []corev1.Container{{Name: "c", Image: "i", VolumeMounts: []corev1.VolumeMount{{Name: "v", MountPath: "/data"}}}},
			Volumes:    []corev1.Volume{{Name: "v", VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: claim}}}},
		},
	})
	m.mu.Lock()
	m.owner[p.UID] = c.UID
	m.mu.Unlock()
	m.pods[name] = claim
}

func (m *model) remove(pod string) {
	delete(m.pods, pod)
	options := []client.Option{client.GracePeriod(int64(m.random.IntN(3)))}
	require.NoError(m.t, client.IgnoreNotFound(client.For(m.Client, kind.Pod).Delete(m.Context(), "default", pod, options...)))
}

// check compares the final state with the user's intent, once the failures have stopped.
func (m *model) check() {
	m.mu.Lock()
	m.unruly = nil
	m.mu.Unlock()
	m.restart()
	<-time.After(time.Hour)
	require.Empty(m.t, m.wrong, "mounted with the data of another claim")
	require.Empty(m.t, m.disks.Torn())

	handles, living := map[string]string{}, map[types.UID]bool{} // volumes by claim
	for _, c := range controllertest.List(m.ControlPlane, kind.PersistentVolumeClaim, "default") {
		living[c.UID] = true
	}
	kept := map[string]bool{}
	for _, v := range controllertest.List(m.ControlPlane, kind.PersistentVolume, "") {
		ref := v.Spec.ClaimRef
		if ref == nil || ref.UID == "" { // made available, or created for a claim that had found another volume meanwhile
			kept[v.Spec.CSI.VolumeHandle] = true
			require.Equal(m.t, corev1.VolumeAvailable, v.Status.Phase)
			require.NotContains(m.t, m.data, v.Spec.CSI.VolumeHandle, "a volume that anybody can get has somebody's data")
			continue
		}
		if living[ref.UID] {
			handles[ref.Name] = v.Spec.CSI.VolumeHandle
			require.Equal(m.t, corev1.VolumeBound, v.Status.Phase)
		} else {
			kept[v.Spec.CSI.VolumeHandle] = true
			require.Equal(m.t, corev1.PersistentVolumeReclaimRetain, v.Spec.PersistentVolumeReclaimPolicy, "%s of %s is left behind, %s", v.Name, ref.Name, v.Status.Phase)
			require.Equal(m.t, corev1.VolumeReleased, v.Status.Phase)
		}
	}
	volumes := slices.Sorted(maps.Values(handles))
	require.Equal(m.t, slices.Sorted(slices.Values(slices.Concat(volumes, slices.Collect(maps.Keys(kept))))), m.disks.Volumes(), "the driver has what the objects say")

	used := map[string]int{}
	for name, claim := range m.pods {
		p := controllertest.Get(m.ControlPlane, kind.Pod, "default", name)
		if p.Status.Phase == corev1.PodRunning {
			used[handles[claim]]++
		}
	}
	for _, claim := range m.pods {
		require.NotZero(m.t, used[handles[claim]], "a pod with claim %s runs", claim)
	}
	for _, id := range m.disks.Volumes() {
		require.Len(m.t, m.disks.Attached(id), min(used[id], 1), "where volume %s is attached", id)
	}
	for _, c := range controllertest.List(m.ControlPlane, kind.PersistentVolumeClaim, "default") {
		size, lives := m.claims[c.Name]
		require.True(m.t, lives, "claim %s is left behind: %v", c.Name, c.Finalizers)
		if used[handles[c.Name]] > 0 {
			require.GreaterOrEqual(m.t, c.Status.Capacity.Storage().Cmp(resource.MustParse(size)), 0, "%s wants %s and has %+v", c.Name, size, c.Status)
		}
	}
	require.Len(m.t, controllertest.List(m.ControlPlane, kind.PersistentVolumeClaim, "default"), len(m.claims))
}
