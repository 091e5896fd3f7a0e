package kubelet

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	kruntime "github.com/keelson-dev/keelson/runtime"
)

// answers is a runtime that only describes itself.
type answers struct {
	kruntime.Runtime
	config *runtimeapi.RuntimeConfigResponse
	err    error
	status *runtimeapi.StatusResponse
}

func (a answers) RuntimeConfig(context.Context) (*runtimeapi.RuntimeConfigResponse, error) {
	return a.config, a.err
}

func (a answers) Status(_ context.Context, verbose bool) (*runtimeapi.StatusResponse, error) {
	if !verbose {
		return &runtimeapi.StatusResponse{RuntimeHandlers: a.status.GetRuntimeHandlers(), Features: a.status.GetFeatures()}, nil
	}
	return a.status, nil
}

func TestFeatures(t *testing.T) {
	with := func(d runtimeapi.CgroupDriver) *runtimeapi.RuntimeConfigResponse {
		return &runtimeapi.RuntimeConfigResponse{Linux: &runtimeapi.LinuxRuntimeConfiguration{CgroupDriver: d}}
	}
	old := status.Error(codes.Unimplemented, "unknown method RuntimeConfig")
	info := func(config string) *runtimeapi.StatusResponse {
		return &runtimeapi.StatusResponse{Info: map[string]string{"config": config}}
	}
	const systemd = `{"containerd": {"defaultRuntimeName": "runc", "runtimes": {"runc": {"options": {"SystemdCgroup": true}}, "other": {}}}}`
	for name, tc := range map[string]struct {
		runtime    answers
		driver     string // of the kubelet's Config
		containers bool
		parent     string
	}{
		"plain processes":               {runtime: answers{config: &runtimeapi.RuntimeConfigResponse{}}},
		"systemd":                       {runtime: answers{config: with(runtimeapi.CgroupDriver_SYSTEMD)}, containers: true, parent: "/keelson.slice"},
		"cgroupfs":                      {runtime: answers{config: with(runtimeapi.CgroupDriver_CGROUPFS)}, containers: true, parent: "/keelson"},
		"the runtime knows better":      {runtime: answers{config: with(runtimeapi.CgroupDriver_CGROUPFS)}, driver: "systemd", containers: true, parent: "/keelson"},
		"containerd 1.x":                {runtime: answers{err: old, status: info(`{"containerd": {"defaultRuntimeName": "runc"}}`)}, containers: true, parent: "/keelson"},
		"containerd 1.x with systemd":   {runtime: answers{err: old, status: info(systemd)}, containers: true, parent: "/keelson.slice"},
		"another, and it says nothing":  {runtime: answers{err: old}, containers: true},
		"another, and it is configured": {runtime: answers{err: old}, driver: "cgroupfs", containers: true, parent: "/keelson"},
	} {
		k := &Kubelet{runtime: tc.runtime, config: Config{CgroupDriver: tc.driver}}
		f, err := k.features(t.Context())
		require.NoError(t, err, name)
		require.Equal(t, tc.containers, f.containers, name)
		require.Equal(t, tc.parent, f.cgroupParent(), name)
	}
	_, err := (&Kubelet{runtime: answers{err: errors.New("away")}}).features(t.Context())
	require.ErrorContains(t, err, "configuration of the runtime: away")
	require.ErrorContains(t, (&Config{NodeName: "n", Root: "r", CgroupDriver: "none"}).complete(), `Config.CgroupDriver "none": want systemd or cgroupfs`)
}

func TestRefusedPods(t *testing.T) {
	for spec, want := range map[string]string{
		`securityContext: {supplementalGroupsPolicy: Merge}`:  "",
		`securityContext: {supplementalGroupsPolicy: Strict}`: "containerd 2.0",
	} {
		pod := podWith(t, spec)
		require.NoError(t, (&features{}).refuse(pod), spec)
		if err := (&features{containers: true}).refuse(pod); want == "" {
			require.NoError(t, err, spec)
		} else {
			require.ErrorContains(t, err, want, spec)
		}
	}
	require.NoError(t, (&features{containers: true, strictGroups: true}).refuse(podWith(t, `securityContext: {supplementalGroupsPolicy: Strict}`)))
}
