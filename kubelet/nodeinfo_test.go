package kubelet

import (
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

func TestMachineID(t *testing.T) {
	k := &Kubelet{config: Config{NodeName: "n1"}, remote: true, files: fstest.MapFS{"empty": {}, "id": {Data: []byte("0123abcd\n")}}}
	require.Equal(t, "0123abcd", k.machineID("absent", "empty", "id"))
	require.Equal(t, "n1", k.machineID("absent"))
	k.remote = false
	require.Equal(t, "n1", k.machineID("id"), "embedded nodes share a machine")
}

func TestRuntimeHandlersHaveAStableOrder(t *testing.T) {
	handlers, features := runtimeFeatures(&runtimeapi.StatusResponse{
		RuntimeHandlers: []*runtimeapi.RuntimeHandler{{Name: "runc", Features: &runtimeapi.RuntimeHandlerFeatures{UserNamespaces: true}}, {Name: "kata"}},
		Features:        &runtimeapi.RuntimeFeatures{SupplementalGroupsPolicy: true},
	})
	require.Equal(t, []string{"kata", "runc"}, []string{handlers[0].Name, handlers[1].Name})
	require.False(t, *handlers[0].Features.UserNamespaces)
	require.True(t, *handlers[1].Features.UserNamespaces)
	require.True(t, *features.SupplementalGroupsPolicy)
}

func TestImageIDIsTheDigestReference(t *testing.T) {
	require.Equal(t, "example.com/app@sha256:aa",
		containerOf("s", &runtimeapi.ContainerStatus{ImageRef: "example.com/app@sha256:aa", ImageId: "sha256:bb"}).ImageID)
	require.Equal(t, "sha256:bb", containerOf("s", &runtimeapi.ContainerStatus{ImageId: "sha256:bb"}).ImageID)
}
