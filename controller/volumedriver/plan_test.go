package volumedriver

import (
	"strings"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/kubernetes/csivolume"
)

func TestNextSize(t *testing.T) {
	const (
		begun, refused  = corev1.PersistentVolumeClaimControllerResizeInProgress, corev1.PersistentVolumeClaimControllerResizeInfeasible
		pending, onNode = corev1.PersistentVolumeClaimNodeResizePending, corev1.PersistentVolumeClaimNodeResizeInProgress
		refusedOnNode   = corev1.PersistentVolumeClaimNodeResizeInfeasible
		none            = corev1.ClaimResourceStatus("")
	)
	for _, c := range []struct {
		name                          string
		asked, has, volume, allocated string
		state                         corev1.ClaimResourceStatus
		want                          string
	}{
		{"as it should be", "1Gi", "1Gi", "1Gi", "", none, "0"},
		{"asks for more", "2Gi", "1Gi", "1Gi", "", none, "2Gi"},
		{"has more than it asked for", "1Gi", "2Gi", "2Gi", "", none, "0"},
		{"the driver is at it", "2Gi", "1Gi", "1Gi", "2Gi", begun, "2Gi"},
		{"asks for even more meanwhile", "3Gi", "1Gi", "1Gi", "2Gi", begun, "2Gi"},
		{"and for less", "2Gi", "1Gi", "1Gi", "9Gi", begun, "9Gi"},
		{"refused", "9Gi", "1Gi", "1Gi", "9Gi", refused, "9Gi"},
		{"asks for less then", "2Gi", "1Gi", "1Gi", "9Gi", refused, "2Gi"},
		{"the volume has grown, its file system has not", "2Gi", "1Gi", "2Gi", "2Gi", pending, "0"},
		{"the node is at it", "3Gi", "1Gi", "2Gi", "2Gi", onNode, "0"},
		{"the node can't", "2Gi", "1Gi", "2Gi", "2Gi", refusedOnNode, "0"},
		{"asks for less after the node could not", "2Gi", "1Gi", "3Gi", "3Gi", refusedOnNode, "3Gi"},
		{"grown without having said so", "2Gi", "1Gi", "2Gi", "", none, "2Gi"},
	} {
		claim := &corev1.PersistentVolumeClaim{Status: corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound, Capacity: storage(c.has)}}
		claim.Spec.Resources.Requests = storage(c.asked)
		if c.allocated != "" {
			claim.Status.AllocatedResources = storage(c.allocated)
		}
		if c.state != none {
			csivolume.SetGrowth(&claim.Status, c.state)
		}
		size := nextSize(claim, &corev1.PersistentVolume{Spec: corev1.PersistentVolumeSpec{Capacity: storage(c.volume)}})
		require.Equal(t, c.want, size.String(), c.name)
	}
}

func storage(size string) corev1.ResourceList {
	return corev1.ResourceList{corev1.ResourceStorage: resource.MustParse(size)}
}

func TestWhereVolumesMayBe(t *testing.T) {
	at := func(zones string) []place {
		var out []place
		for _, z := range strings.Fields(zones) {
			out = append(out, place{"zone": z})
		}
		return out
	}
	show := func(list []*csi.Topology) string {
		var out []string
		for _, t := range list {
			out = append(out, t.Segments["zone"])
		}
		return strings.Join(out, " ")
	}
	require.Nil(t, requirement("data", nil, nil))
	r := requirement("data", at("c a b a"), place{"zone": "b"})
	require.Equal(t, "a b c", show(r.Requisite))
	require.Equal(t, "b c a", show(r.Preferred), "the first pod's node comes first")
	first := map[string]bool{}
	for _, claim := range []string{"data-web-0", "data-web-1", "data-web-2"} {
		first[show(requirement(claim, at("a b c"), nil).Preferred[:1])] = true
	}
	require.Len(t, first, 3, "those of a StatefulSet are spread")
}

func TestSecretsByParameters(t *testing.T) {
	const name, namespace = "csi.storage.k8s.io/node-stage-secret-name", "csi.storage.k8s.io/node-stage-secret-namespace"
	for _, c := range []struct {
		parameters map[string]string
		want       string // or a part of the error
	}{
		{nil, ""},
		{map[string]string{name: "key", namespace: "vault"}, "vault/key"},
		{map[string]string{name: "${pvc.name}-${pv.name}", namespace: "${pvc.namespace}"}, "shop/data-pvc-1"},
		{map[string]string{name: "${pvc.annotations['example.com/key']}", namespace: "vault"}, "vault/mine"},
		{map[string]string{"csi.storage.k8s.io/secret-name": "one", "csi.storage.k8s.io/secret-namespace": "all"}, "all/one"},
		{map[string]string{name: "key"}, "either name and namespace"},
		{map[string]string{name: "key", namespace: "${pvc.name}"}, `there is no ["pvc.name"]`},
	} {
		o := &order{
			claim: &corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "data", UID: "1", Annotations: map[string]string{"example.com/key": "mine"}}},
			class: &storagev1.StorageClass{Parameters: c.parameters},
		}
		ref, err := o.secretFor("node-stage")
		switch {
		case err != nil:
			require.ErrorContains(t, err, c.want)
		case ref == nil:
			require.Empty(t, c.want)
		default:
			require.Equal(t, c.want, ref.Namespace+"/"+ref.Name)
		}
	}
}
