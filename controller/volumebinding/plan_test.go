package volumebinding

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/keelson-dev/keelson/internal/kubernetes/persistent"
)

func parse[T any](t *testing.T, text string) *T {
	t.Helper()
	v := new(T)
	require.NoError(t, yaml.UnmarshalStrict([]byte(text), v), text)
	return v
}

const (
	completed = `annotations: {pv.kubernetes.io/bind-completed: "yes"}`
	wants     = `accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}`
	offers    = `accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}`
	ours      = `claimRef: {namespace: n, name: c, uid: u}`
)

func TestPlanClaim(t *testing.T) {
	const class, lazy = `{metadata: {name: k}, provisioner: p}`, `{metadata: {name: k}, provisioner: p, volumeBindingMode: WaitForFirstConsumer}`
	for name, tc := range map[string]struct {
		meta, spec     string // of the claim
		volume         string // nil: none
		class, standby string
		pods           []string
		want           claimStep
		reason         string
	}{
		"a volume fits":            {spec: wants, volume: offers, want: claimStep{phase: "bind"}},
		"nothing and no class":     {spec: wants, want: claimStep{phase: corev1.ClaimPending}, reason: "FailedBinding"},
		"a default class, late":    {spec: wants, standby: class, want: claimStep{phase: corev1.ClaimPending, class: "k"}},
		"no class on purpose":      {spec: wants + `, storageClassName: ""`, standby: class, want: claimStep{phase: corev1.ClaimPending}, reason: "FailedBinding"},
		"no such class":            {spec: wants + `, storageClassName: k`, want: claimStep{phase: corev1.ClaimPending}, reason: "ProvisioningFailed"},
		"made by hand only":        {spec: wants + `, storageClassName: k`, class: `{provisioner: kubernetes.io/no-provisioner}`, want: claimStep{phase: corev1.ClaimPending}, reason: "ProvisioningFailed"},
		"somebody makes it":        {spec: wants + `, storageClassName: k`, class: class, want: claimStep{phase: corev1.ClaimPending, provision: "p"}, reason: "ExternalProvisioning"},
		"after the first consumer": {spec: wants + `, storageClassName: k`, class: lazy, want: claimStep{phase: corev1.ClaimPending}, reason: "WaitForFirstConsumer"},
		"which is there":           {spec: wants + `, storageClassName: k`, class: lazy, pods: []string{"a"}, want: claimStep{phase: corev1.ClaimPending}, reason: "WaitForPodScheduled"},
		"and has a node": {
			meta: `annotations: {volume.kubernetes.io/selected-node: n1}`, spec: wants + `, storageClassName: k`, class: lazy,
			want: claimStep{phase: corev1.ClaimPending, provision: "p"}, reason: "ExternalProvisioning",
		},
		"a free volume is the scheduler's to give": {
			spec: wants + `, storageClassName: k`, class: lazy, volume: offers + `, storageClassName: k`, want: claimStep{phase: corev1.ClaimPending}, reason: "WaitForFirstConsumer",
		},
		"which it did":              {spec: wants + `, storageClassName: k`, class: lazy, volume: offers + `, storageClassName: k, ` + ours, want: claimStep{phase: "bind"}},
		"it is being deleted":       {meta: `deletionTimestamp: "2020-01-01T00:00:00Z"`, spec: wants, volume: offers},
		"named, and not there":      {spec: wants + `, volumeName: other`, volume: offers, want: claimStep{phase: corev1.ClaimPending}},
		"named":                     {spec: wants + `, volumeName: v`, volume: offers, want: claimStep{phase: "bind"}},
		"named, and too small":      {spec: `accessModes: [ReadWriteOnce], resources: {requests: {storage: 2Gi}}, volumeName: v`, volume: offers, want: claimStep{phase: corev1.ClaimPending}, reason: "VolumeMismatch"},
		"named, and somebody's":     {spec: wants + `, volumeName: v`, volume: offers + `, claimRef: {namespace: n, name: d}`, want: claimStep{phase: corev1.ClaimPending}, reason: "FailedBinding"},
		"bound":                     {meta: completed, spec: wants + `, volumeName: v`, volume: offers + `, ` + ours, want: claimStep{phase: "bind"}},
		"bound, and the other half": {meta: completed, spec: wants + `, volumeName: v`, volume: offers, want: claimStep{phase: "bind"}},
		"bound, and it is gone":     {meta: completed, spec: wants + `, volumeName: w`, volume: offers, want: claimStep{phase: corev1.ClaimLost, missing: "w"}, reason: "ClaimLost"},
		"bound to nothing":          {meta: completed, spec: wants, want: claimStep{phase: corev1.ClaimLost}, reason: "ClaimLost"},
		"bound second":              {meta: completed, spec: wants + `, volumeName: v`, volume: offers + `, claimRef: {namespace: n, name: d, uid: x}`, want: claimStep{phase: corev1.ClaimLost}, reason: "ClaimMisbound"},
	} {
		t.Run(name, func(t *testing.T) {
			c := parse[corev1.PersistentVolumeClaim](t, `{metadata: {namespace: n, name: c, uid: u, `+tc.meta+`}, spec: {`+tc.spec+`}}`)
			w := &world{pods: tc.pods}
			if tc.volume != "" {
				w.volumes = []*corev1.PersistentVolume{parse[corev1.PersistentVolume](t, `{metadata: {name: v}, spec: {`+tc.volume+`}, status: {phase: Available}}`)}
			}
			if tc.class != "" {
				w.class = parse[storagev1.StorageClass](t, tc.class)
			}
			if tc.standby != "" {
				w.standby = parse[storagev1.StorageClass](t, tc.standby)
			}
			got, reason := planClaim(c, w), ""
			if got.event != nil {
				reason = got.event.reason
			}
			if got.bind != nil {
				got.phase = "bind"
			}
			got.bind, got.event = nil, nil
			require.Equal(t, tc.want, got)
			require.Equal(t, tc.reason, reason)
		})
	}
}

func TestInTreeClassNamesItsDriver(t *testing.T) {
	for provisioner, want := range map[string]string{
		"aws-ebs": "ebs.csi.aws.com", "azure-disk": "disk.csi.azure.com", "azure-file": "file.csi.azure.com",
		"cinder": "cinder.csi.openstack.org", "gce-pd": "pd.csi.storage.gke.io", "portworx-volume": "pxd.portworx.com",
		"rbd": "rbd.csi.ceph.com", "vsphere-volume": "csi.vsphere.vmware.com", "glusterfs": "install a CSI driver",
	} {
		class := parse[storagev1.StorageClass](t, `{metadata: {name: k}, provisioner: kubernetes.io/`+provisioner+`}`)
		claim := parse[corev1.PersistentVolumeClaim](t, `{spec: {`+wants+`, storageClassName: k}}`)
		step := planClaim(claim, &world{class: class})
		require.Contains(t, step.event.message, want)
		require.Equal(t, corev1.EventTypeWarning, step.event.kind)
		require.Equal(t, class.Provisioner, step.provision)

		volume := parse[corev1.PersistentVolume](t, `{spec: {`+offers+`, storageClassName: k}, status: {phase: Available}}`)
		step = planClaim(claim, &world{class: class, volumes: []*corev1.PersistentVolume{volume}})
		require.Equal(t, claimStep{bind: volume}, step, "a volume that exists needs no provisioner")
	}
}

func TestPlanVolume(t *testing.T) {
	const made = `annotations: {pv.kubernetes.io/provisioned-by: p}`
	for name, tc := range map[string]struct {
		meta, spec string // of the volume
		was        corev1.PersistentVolumePhase
		claim      string // its metadata and spec; empty: there is none
		want       volumeStep
		reason     string
	}{
		"free":                        {want: volumeStep{phase: corev1.VolumeAvailable}},
		"reserved":                    {spec: `claimRef: {namespace: n, name: c}`, claim: `metadata: {uid: u}`, want: volumeStep{phase: corev1.VolumeAvailable}},
		"bound":                       {spec: ours, claim: `metadata: {uid: u}, spec: {volumeName: v}`, want: volumeStep{phase: corev1.VolumeBound}},
		"being bound":                 {spec: ours, claim: `metadata: {uid: u}`},
		"of another mode":             {spec: ours + `, volumeMode: Block`, claim: `metadata: {uid: u}`, reason: "VolumeMismatch"},
		"its claim is gone":           {spec: ours, want: volumeStep{phase: corev1.VolumeReleased, orphaned: true}},
		"and has a successor":         {spec: ours, claim: `metadata: {uid: other}`, want: volumeStep{phase: corev1.VolumeReleased, orphaned: true}},
		"to be deleted by its maker":  {meta: made, spec: ours + `, persistentVolumeReclaimPolicy: Delete`, want: volumeStep{phase: corev1.VolumeReleased, orphaned: true}},
		"to be deleted by nobody":     {spec: ours + `, persistentVolumeReclaimPolicy: Delete`, want: volumeStep{phase: corev1.VolumeFailed, orphaned: true}, reason: "VolumeFailedDelete"},
		"which stays to be seen":      {spec: ours + `, persistentVolumeReclaimPolicy: Delete`, was: corev1.VolumeFailed},
		"to be recycled":              {spec: ours + `, persistentVolumeReclaimPolicy: Recycle`, want: volumeStep{phase: corev1.VolumeFailed, orphaned: true}, reason: "VolumeFailedRecycle"},
		"its claim has another":       {spec: ours, claim: `metadata: {uid: u}, spec: {volumeName: w}`, want: volumeStep{phase: corev1.VolumeAvailable, unbind: true}},
		"and it was made for nothing": {meta: made, spec: ours + `, persistentVolumeReclaimPolicy: Delete`, claim: `metadata: {uid: u}, spec: {volumeName: w}`, want: volumeStep{phase: corev1.VolumeReleased}},
	} {
		t.Run(name, func(t *testing.T) {
			v := parse[corev1.PersistentVolume](t, `{metadata: {name: v, `+tc.meta+`}, spec: {`+tc.spec+`}}`)
			v.Status.Phase = tc.was
			var claim *corev1.PersistentVolumeClaim
			if tc.claim != "" {
				claim = parse[corev1.PersistentVolumeClaim](t, `{`+tc.claim+`}`)
			}
			got, reason := planVolume(v, claim), ""
			if got.event != nil {
				reason = got.event.reason
			}
			got.event, got.mismatch, got.message = nil, nil, ""
			require.Equal(t, tc.want, got)
			require.Equal(t, tc.reason, reason)
		})
	}
}

func TestNewestDefault(t *testing.T) {
	class := func(name, is string, second int) *storagev1.StorageClass {
		return &storagev1.StorageClass{ObjectMeta: metav1.ObjectMeta{
			Name: name, Annotations: map[string]string{persistent.DefaultStorageClass: is}, CreationTimestamp: metav1.Unix(int64(second), 0),
		}}
	}
	require.Nil(t, newestDefault([]*storagev1.StorageClass{class("a", "false", 1)}))
	require.Equal(t, "b", newestDefault([]*storagev1.StorageClass{class("a", "true", 1), class("c", "true", 2), class("b", "true", 2), class("d", "", 3)}).Name)
}
