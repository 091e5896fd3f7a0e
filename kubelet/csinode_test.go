package kubelet

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/kubernetes/csivolume"
	"github.com/keelson-dev/keelson/kubelet/csi"
)

func TestCSINode(t *testing.T) {
	drivers := []csi.Info{
		{Name: "a", NodeID: "1", Topology: map[string]string{"zone": "x", "host": "h"}, MaxVolumes: 1 << 40},
		{Name: "b", NodeID: "2", Topology: map[string]string{"zone": "y"}},
		{Name: "c", NodeID: "3"},
	}
	entries, labels, err := csiNode(drivers, map[string]string{"host": "h"})
	require.EqualError(t, err, "CSI driver b is at zone=y, and the Node has the label zone=x")
	require.Equal(t, map[string]string{"zone": "x", "host": "h"}, labels)
	require.Equal(t, []storagev1.CSINodeDriver{
		{Name: "a", NodeID: "1", TopologyKeys: []string{"host", "zone"}, Allocatable: &storagev1.VolumeNodeResources{Count: new(int32(1<<31 - 1))}}, {Name: "c", NodeID: "3"},
	}, entries)
}

func TestMergeDrivers(t *testing.T) {
	old := []storagev1.CSINodeDriver{{Name: "same", NodeID: "1"}, {Name: "late", NodeID: "1"}, {Name: "gone", NodeID: "1"}, {Name: "moved", NodeID: "1"}}
	want := []storagev1.CSINodeDriver{{Name: "same", NodeID: "1"}, {Name: "moved", NodeID: "2"}, {Name: "new", NodeID: "1"}}
	next, again := mergeDrivers(old, want, map[string]bool{"gone": true})
	require.True(t, again)
	require.Equal(t, []storagev1.CSINodeDriver{old[0], old[1], want[2]}, next)
	next, again = mergeDrivers(next, want, nil)
	require.False(t, again)
	require.Equal(t, []storagev1.CSINodeDriver{old[0], old[1], want[2], want[1]}, next)
}

func TestGroupsOfVolumes(t *testing.T) {
	policy := func(p storagev1.FSGroupPolicy) *storagev1.CSIDriver {
		return &storagev1.CSIDriver{Spec: storagev1.CSIDriverSpec{FSGroupPolicy: &p}}
	}
	for _, tc := range []struct {
		driver *storagev1.CSIDriver
		fs     string
		mode   corev1.PersistentVolumeAccessMode
		want   storagev1.FSGroupPolicy
	}{
		{&storagev1.CSIDriver{}, "ext4", corev1.ReadWriteOnce, storagev1.FileFSGroupPolicy},
		{&storagev1.CSIDriver{}, "ext4", corev1.ReadWriteOncePod, storagev1.FileFSGroupPolicy},
		{&storagev1.CSIDriver{}, "ext4", corev1.ReadWriteMany, storagev1.NoneFSGroupPolicy},
		{&storagev1.CSIDriver{}, "", corev1.ReadWriteOnce, storagev1.NoneFSGroupPolicy},
		{policy(storagev1.FileFSGroupPolicy), "", corev1.ReadWriteMany, storagev1.FileFSGroupPolicy},
		{policy(storagev1.NoneFSGroupPolicy), "ext4", corev1.ReadWriteOnce, storagev1.NoneFSGroupPolicy},
	} {
		pv := &corev1.PersistentVolume{}
		pv.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{tc.mode}
		pv.Spec.CSI = &corev1.CSIPersistentVolumeSource{Driver: "d", FSType: tc.fs}
		d, err := drivenOf(tc.driver, &corev1.PersistentVolumeClaim{}, pv, false)
		require.NoError(t, err)
		require.Equal(t, tc.want, d.group, "%+v", tc)
	}
}

func TestUnattached(t *testing.T) {
	node := &corev1.Node{}
	a := &storagev1.VolumeAttachment{}
	require.EqualError(t, unattached(nil, node, "v"), "nothing attaches it")
	require.EqualError(t, unattached(a, node, "v"), "its driver is at it")
	a.Status.AttachError = &storagev1.VolumeError{Message: "no such disk"}
	require.EqualError(t, unattached(a, node, "v"), "no such disk")
	a.Status.Attached = true
	require.EqualError(t, unattached(a, node, "v"), "volumesAttached of the node does not list it", "it is about to be detached")
	node.Status.VolumesAttached = []corev1.AttachedVolume{{Name: "v"}}
	require.NoError(t, unattached(a, node, "v"))
	a.DeletionTimestamp = &metav1.Time{}
	require.EqualError(t, unattached(a, node, "v"), "it is being detached")
}

func TestClaimsThatGrow(t *testing.T) {
	pending := corev1.PersistentVolumeClaimStatus{
		Capacity:                  corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Gi")},
		AllocatedResourceStatuses: map[corev1.ResourceName]corev1.ClaimResourceStatus{corev1.ResourceStorage: corev1.PersistentVolumeClaimNodeResizePending},
		Conditions:                []corev1.PersistentVolumeClaimCondition{{Type: corev1.PersistentVolumeClaimFileSystemResizePending, Status: corev1.ConditionTrue}, {Type: "Other"}},
	}
	c := &corev1.PersistentVolumeClaim{Status: *pending.DeepCopy()}
	require.True(t, awaitsNode(c))
	notGrown(&c.Status, status.Error(codes.Unavailable, "away"))
	require.True(t, awaitsNode(c), "it may work later")
	notGrown(&c.Status, status.Error(codes.OutOfRange, "too large"))
	require.False(t, awaitsNode(c))
	require.Len(t, c.Status.Conditions, 3, "one for the error")
	c.Status = *pending.DeepCopy()
	csivolume.Grown(&c.Status, resource.MustParse("2Gi"))
	require.Equal(t, corev1.PersistentVolumeClaimStatus{
		Capacity:                  corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("2Gi")},
		AllocatedResourceStatuses: map[corev1.ResourceName]corev1.ClaimResourceStatus{}, Conditions: []corev1.PersistentVolumeClaimCondition{{Type: "Other"}},
	}, c.Status)
	require.False(t, awaitsNode(c))
	require.False(t, awaitsNode(&corev1.PersistentVolumeClaim{}))
}
