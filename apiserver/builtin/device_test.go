package builtin_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	resourcev1 "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/builtin"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

func TestDeviceAdmins(t *testing.T) {
	plugin := builtin.DeviceAdmins(objects{
		stored(t, `{apiVersion: v1, kind: Namespace, metadata: {name: monitoring, labels: {resource.kubernetes.io/admin-access: "true"}}}`),
		stored(t, `{apiVersion: v1, kind: Namespace, metadata: {name: default, labels: {resource.kubernetes.io/admin-access: "false"}}}`),
	})
	const asks = "spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, adminAccess: true}}]}}"
	const claim, template = "{apiVersion: resource.k8s.io/v1, kind: ResourceClaim, metadata: {name: c}, ", "{apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: {name: c}, "
	for _, tt := range []struct {
		manifest, namespace string
		allowed             bool
	}{
		{claim + "spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu}}]}}}", "default", true},
		{claim + asks + "}", "default", false},
		{claim + asks + "}", "monitoring", true},
		{template + "spec: {" + asks + "}}", "default", false},
		{template + "spec: {" + asks + "}}", "monitoring", true},
		{"{apiVersion: v1, kind: ConfigMap, metadata: {name: c}}", "default", true},
	} {
		k, obj := object(t, tt.manifest)
		err := plugin.Validate(t.Context(), &admission.Request{Verb: client.Create, Kind: k, Namespace: tt.namespace, Name: "c", Object: obj})
		require.Equal(t, !tt.allowed, apierrors.IsInvalid(err), "%s: %v", tt.manifest, err)
	}
}

// TestTaintsOfSlices checks that taints keep the time at which they were added, even if the driver does not repeat it.
func TestTaintsOfSlices(t *testing.T) {
	k := builtinKind(t, kind.ResourceSlice.Kind())
	slice := func(taints ...resourcev1.DeviceTaint) *resourcev1.ResourceSlice {
		return &resourcev1.ResourceSlice{Spec: resourcev1.ResourceSliceSpec{Devices: []resourcev1.Device{{Name: "a"}, {Name: "b", Taints: taints}}}}
	}
	long := metav1.NewTime(time.Now().Add(-time.Hour).Truncate(time.Second))
	old := slice(resourcev1.DeviceTaint{Key: "hot", Effect: "NoExecute", TimeAdded: &long})
	now := slice(resourcev1.DeviceTaint{Key: "hot", Effect: "NoExecute"}, resourcev1.DeviceTaint{Key: "broken", Effect: "NoExecute"})
	k.Prepare(now, old)
	taints := now.Spec.Devices[1].Taints
	require.Equal(t, &long, taints[0].TimeAdded)
	require.Less(t, time.Since(taints[1].TimeAdded.Time), time.Minute)
}
