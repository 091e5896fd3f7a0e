package persistent_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

func parse[T any](t *testing.T, text string) *T {
	t.Helper()
	v := new(T)
	require.NoError(t, yaml.UnmarshalStrict([]byte(text), v), text)
	return v
}

func TestVolumeFor(t *testing.T) {
	free := func(name, spec string) *corev1.PersistentVolume {
		v := parse[corev1.PersistentVolume](t, `{metadata: {name: `+name+`, labels: {disk: `+name+`}}, spec: `+spec+`}`)
		if v.Spec.AccessModes == nil {
			v.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce}
		}
		v.Status.Phase = corev1.VolumeAvailable
		return v
	}
	with := func(v *corev1.PersistentVolume, change func(*corev1.PersistentVolume)) *corev1.PersistentVolume {
		change(v)
		return v
	}
	one, two, five := free("one", `{capacity: {storage: 1Gi}}`), free("two", `{capacity: {storage: 2Gi}}`), free("five", `{capacity: {storage: 5Gi}}`)
	many := free("many", `{capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce, ReadWriteMany]}`)
	there := free("there", `{capacity: {storage: 2Gi}, nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: host, operator: In, values: [b]}]}]}}}`)
	reserved := free("reserved", `{capacity: {storage: 9Gi}, storageClassName: other, claimRef: {namespace: default, name: c}}`)
	for name, tc := range map[string]struct {
		claim   string // its spec
		volumes []*corev1.PersistentVolume
		node    string
		want    string
	}{
		"the smallest that is large enough": {"{}", []*corev1.PersistentVolume{five, one, two}, "", "two"},
		"none is large enough":              {"{}", []*corev1.PersistentVolume{one}, "", ""},
		"modes that nobody asked for are left to others": {
			"{resources: {requests: {storage: 1Gi}}}", []*corev1.PersistentVolume{many, five}, "", "five",
		},
		"modes":              {"{accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}", []*corev1.PersistentVolume{one, many}, "", "many"},
		"a selector":         {"{selector: {matchLabels: {disk: five}}}", []*corev1.PersistentVolume{two, five}, "", "five"},
		"another class":      {"{storageClassName: fast}", []*corev1.PersistentVolume{two}, "", ""},
		"of the class":       {"{storageClassName: fast}", []*corev1.PersistentVolume{two, free("fast", `{capacity: {storage: 9Gi}, storageClassName: fast}`)}, "", "fast"},
		"block devices":      {"{volumeMode: Block}", []*corev1.PersistentVolume{two, free("raw", `{capacity: {storage: 9Gi}, volumeMode: Block}`)}, "", "raw"},
		"attributes":         {"{volumeAttributesClassName: gold}", []*corev1.PersistentVolume{two}, "", ""},
		"reserved for it":    {"{}", []*corev1.PersistentVolume{two, reserved}, "", "reserved"},
		"reserved for other": {"{}", []*corev1.PersistentVolume{free("theirs", `{capacity: {storage: 2Gi}, claimRef: {namespace: default, name: d}}`), five}, "", "five"},
		"reserved for a former claim of the name": {
			"{}", []*corev1.PersistentVolume{free("old", `{capacity: {storage: 2Gi}, claimRef: {namespace: default, name: c, uid: gone}}`)}, "", "",
		},
		"not available yet": {"{}", []*corev1.PersistentVolume{with(free("new", `{capacity: {storage: 2Gi}}`), func(v *corev1.PersistentVolume) { v.Status.Phase = corev1.VolumePending })}, "", ""},
		"going":             {"{}", []*corev1.PersistentVolume{with(free("going", `{capacity: {storage: 2Gi}}`), func(v *corev1.PersistentVolume) { v.DeletionTimestamp = &v.CreationTimestamp })}, "", ""},
		"on its node":       {"{}", []*corev1.PersistentVolume{there, five}, "b", "there"},
		"not on this node":  {"{}", []*corev1.PersistentVolume{there, five}, "a", "five"},
		"reserved elsewhere": {"{}", []*corev1.PersistentVolume{two, with(there.DeepCopy(), func(v *corev1.PersistentVolume) {
			v.Spec.ClaimRef = reserved.Spec.ClaimRef
		})}, "a", ""},
	} {
		t.Run(name, func(t *testing.T) {
			c := parse[corev1.PersistentVolumeClaim](t, `{metadata: {namespace: default, name: c, uid: u}, spec: `+tc.claim+`}`)
			if c.Spec.AccessModes == nil {
				c.Spec.AccessModes = one.Spec.AccessModes
			}
			if c.Spec.Resources.Requests == nil {
				c.Spec.Resources.Requests = two.Spec.Capacity
			}
			var node *corev1.Node
			if tc.node != "" {
				node = parse[corev1.Node](t, `metadata: {labels: {host: `+tc.node+`}}`)
			}
			got := ""
			if v := persistent.VolumeFor(c, tc.volumes, node); v != nil {
				got = v.Name
			}
			require.Equal(t, tc.want, got)
		})
	}
}
