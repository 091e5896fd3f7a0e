package volumerules

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestLimitsOfVolumes(t *testing.T) {
	set := func(ids ...string) map[Volume]bool {
		out := map[Volume]bool{}
		for _, id := range ids {
			out[Volume{id[:1], id}] = true
		}
		return out
	}
	for name, c := range map[string]struct {
		used, attached, wanted map[Volume]bool
		want                   bool
	}{
		"room for one more":                   {set("a1"), set("a1"), set("a2"), false},
		"full":                                {set("a1", "a2"), nil, set("a3"), true},
		"full, and the pod's is there":        {set("a1", "a2"), nil, set("a2"), false},
		"one is not detached yet":             {set("a1"), set("a1", "a9"), set("a2"), true},
		"the one that is not detached yet":    {set("a1"), set("a1", "a9"), set("a9"), false},
		"full of another driver's":            {set("a1", "a2"), nil, set("b1"), false},
		"two at once":                         {set("a1"), nil, set("a2", "a3"), true},
		"a driver that says nothing":          {set("c1", "c2", "c3"), nil, set("c4"), false},
		"a driver that can't have any at all": {nil, nil, set("b1", "z1"), true},
		"more than it may, and nothing new":   {set("a1", "a2", "a3"), nil, nil, false},
	} {
		require.Equal(t, c.want, ExceedsLimits(map[string]int{"a": 2, "b": 1, "z": 0}, c.used, c.attached, c.wanted), name)
	}
}

func TestDriversThatAreMissing(t *testing.T) {
	shy := &storagev1.CSIDriver{ObjectMeta: metav1.ObjectMeta{Name: "d"}, Spec: storagev1.CSIDriverSpec{PreventPodSchedulingIfMissing: new(true)}}
	on := func(name string) *storagev1.CSINode {
		return &storagev1.CSINode{Spec: storagev1.CSINodeSpec{Drivers: []storagev1.CSINodeDriver{{Name: name}}}}
	}
	require.True(t, DriverIsMissing(shy, nil))
	require.True(t, DriverIsMissing(shy, on("e")))
	require.False(t, DriverIsMissing(shy, on("d")))
	require.False(t, DriverIsMissing(&storagev1.CSIDriver{ObjectMeta: shy.ObjectMeta}, nil))
}

func TestZonesOfVolumes(t *testing.T) {
	const zone, region, oldZone = corev1.LabelTopologyZone, corev1.LabelTopologyRegion, corev1.LabelFailureDomainBetaZone
	for name, c := range map[string]struct {
		volume, node map[string]string
		want         bool
	}{
		"no labels":                    {nil, map[string]string{zone: "a"}, true},
		"there":                        {map[string]string{zone: "a"}, map[string]string{zone: "a"}, true},
		"elsewhere":                    {map[string]string{zone: "a"}, map[string]string{zone: "b"}, false},
		"one of several":               {map[string]string{zone: "a__b"}, map[string]string{zone: "b"}, true},
		"the zone, not the region":     {map[string]string{zone: "a", region: "x"}, map[string]string{zone: "a", region: "y"}, false},
		"a node that is nowhere":       {map[string]string{zone: "a"}, map[string]string{"disk": "ssd"}, true},
		"a node that has no such zone": {map[string]string{zone: "a"}, map[string]string{region: "x"}, false},
		"the old name of a label":      {map[string]string{oldZone: "a"}, map[string]string{zone: "a"}, true},
		"and another zone":             {map[string]string{oldZone: "a"}, map[string]string{zone: "b"}, false},
	} {
		v := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Labels: c.volume}}
		require.Equal(t, c.want, InZones(ZonesOf(v), c.node), name)
	}
}

func TestRoomForVolumes(t *testing.T) {
	tells := &storagev1.CSIDriver{Spec: storagev1.CSIDriverSpec{StorageCapacity: new(true)}}
	in := func(zone, class, left, most string) *storagev1.CSIStorageCapacity {
		c := &storagev1.CSIStorageCapacity{StorageClassName: class, NodeTopology: &metav1.LabelSelector{MatchLabels: map[string]string{"zone": zone}}}
		if left != "" {
			c.Capacity = new(resource.MustParse(left))
		}
		if most != "" {
			c.MaximumVolumeSize = new(resource.MustParse(most))
		}
		return c
	}
	for name, c := range map[string]struct {
		driver *storagev1.CSIDriver
		left   []*storagev1.CSIStorageCapacity
		want   bool
	}{
		"a driver that nobody knows":     {nil, nil, true},
		"a driver that does not tell":    {&storagev1.CSIDriver{}, nil, true},
		"a driver that has not told yet": {tells, nil, false},
		"enough":                         {tells, []*storagev1.CSIStorageCapacity{in("a", "fast", "10Gi", "")}, true},
		"too little":                     {tells, []*storagev1.CSIStorageCapacity{in("a", "fast", "9Gi", "")}, false},
		"enough for smaller volumes":     {tells, []*storagev1.CSIStorageCapacity{in("a", "fast", "99Gi", "5Gi")}, false},
		"nothing":                        {tells, []*storagev1.CSIStorageCapacity{in("a", "fast", "", "")}, false},
		"enough elsewhere":               {tells, []*storagev1.CSIStorageCapacity{in("b", "fast", "10Gi", ""), in("a", "fast", "1Gi", "")}, false},
		"enough of another class":        {tells, []*storagev1.CSIStorageCapacity{in("a", "slow", "10Gi", "")}, false},
		"reached from nowhere":           {tells, []*storagev1.CSIStorageCapacity{{StorageClassName: "fast", Capacity: new(resource.MustParse("10Gi"))}}, false},
	} {
		node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"zone": "a"}}}
		require.Equal(t, c.want, HasCapacity(c.driver, c.left, "fast", new(resource.MustParse("10Gi")), node), name)
	}
}
