package cri_test

import (
	"context"
	"crypto/rand"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/cri"
	"github.com/keelson-dev/keelson/runtime/internal/cgroup"
)

// meteredSandbox is a sandbox on the containerd of .ci/containerd.
type meteredSandbox struct {
	*testing.T
	r      *cri.Runtime
	config *runtimeapi.PodSandboxConfig
	id     string
}

func containerdEndpoint(t *testing.T) string {
	endpoint := os.Getenv("CONTAINER_RUNTIME_ENDPOINT")
	if endpoint == "" {
		t.Skip("needs the containerd of .ci/containerd in CONTAINER_RUNTIME_ENDPOINT")
	}
	return endpoint
}

func runMeteredSandbox(t *testing.T, endpoint string) *meteredSandbox {
	s := &meteredSandbox{T: t, r: dial(t, endpoint, cri.Config{}), config: &runtimeapi.PodSandboxConfig{
		Metadata:     &runtimeapi.PodSandboxMetadata{Name: "metered", Namespace: "test", Uid: rand.Text()},
		Annotations:  map[string]string{kruntime.MeterAnnotation: "true"},
		LogDirectory: t.TempDir(),
		Linux: &runtimeapi.LinuxPodSandboxConfig{SecurityContext: &runtimeapi.LinuxSandboxSecurityContext{
			NamespaceOptions: &runtimeapi.NamespaceOption{Network: runtimeapi.NamespaceMode_NODE},
		}},
	}}
	var err error
	s.id, err = s.r.RunPodSandbox(t.Context(), s.config, "")
	require.NoError(t, err)
	require.Empty(t, s.config.Linux.CgroupParent, "the caller's value is not changed")
	cleaner := dial(t, endpoint, cri.Config{})
	t.Cleanup(func() { require.NoError(t, cleaner.RemovePodSandbox(context.Background(), s.id)) })
	return s
}

func (s *meteredSandbox) create(script, processes string) (string, error) {
	resources := &runtimeapi.LinuxContainerResources{}
	if processes != "" {
		resources.Unified = map[string]string{"pids.max": processes}
	}
	return s.r.CreateContainer(s.Context(), s.id, &runtimeapi.ContainerConfig{
		Metadata: &runtimeapi.ContainerMetadata{Name: "c"}, Image: &runtimeapi.ImageSpec{Image: "example.com/busybox:1"},
		Command: []string{"sh", "-c", script}, LogPath: "c.log",
		Linux: &runtimeapi.LinuxContainerConfig{Resources: resources, SecurityContext: &runtimeapi.LinuxContainerSecurityContext{
			NamespaceOptions: &runtimeapi.NamespaceOption{Network: runtimeapi.NamespaceMode_NODE, Pid: runtimeapi.NamespaceMode_CONTAINER},
		}},
	}, s.config)
}

// run runs a container until it exits.
func (s *meteredSandbox) run(script, processes string) (id string) {
	id, err := s.create(script, processes)
	require.NoError(s, err)
	require.NoError(s, s.r.StartContainer(s.Context(), id))
	require.Eventually(s, func() bool {
		response, _ := s.r.ContainerStatus(s.Context(), id, false)
		return response.GetStatus().GetState() == runtimeapi.ContainerState_CONTAINER_EXITED
	}, time.Minute, 20*time.Millisecond)
	return id
}

// parents returns the directories that hold the sandbox's own cgroup.
func (s *meteredSandbox) parents() (dirs []string) {
	_ = filepath.WalkDir(cgroup.Root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && strings.Contains(d.Name(), s.id) {
			dirs = append(dirs, filepath.Dir(path))
		}
		return nil
	})
	return dirs
}

func TestUsageOnContainerd(t *testing.T) {
	endpoint := containerdEndpoint(t)
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	s := runMeteredSandbox(t, endpoint)
	id := s.run("dd if=/dev/zero of=/dev/null bs=100M count=1", "")
	_, err := s.r.RunPodSandbox(t.Context(), s.config, "")
	require.Error(t, err, "a duplicate, which must leave the parent alone")
	require.NoError(t, s.r.Close(t.Context()))

	r := dial(t, endpoint, cri.Config{})
	cpu, memory, err := r.ContainerUsage(t.Context(), id)
	require.NoError(t, err)
	require.Positive(t, cpu)
	require.InDelta(t, 120<<20, memory, 20<<20)
	_, _, err = r.ContainerUsage(t.Context(), "none")
	require.Equal(t, codes.NotFound, status.Code(err))

	parents := s.parents()
	require.NotEmpty(t, parents)
	require.NoError(t, r.RemovePodSandbox(t.Context(), s.id))
	for _, dir := range parents {
		require.Eventually(t, func() bool {
			_, err := os.Stat(dir)
			return err != nil
		}, time.Minute, 20*time.Millisecond, dir) // systemd removes it later
	}
}

func TestProcessLimitOnContainerd(t *testing.T) {
	endpoint := containerdEndpoint(t)
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	s := runMeteredSandbox(t, endpoint)
	s.run("sleep 1; for i in $(seq 40); do sleep 1000 & echo started $i; done", "20") // runc has exited by then
	log, err := os.ReadFile(filepath.Join(s.config.LogDirectory, "c.log"))
	require.NoError(t, err)
	require.Equal(t, 19, strings.Count(string(log), "started"), "%s", log)
}

// As root, the test runs itself as a user who is in the group of the socket.
func TestUnprivilegedOnContainerd(t *testing.T) {
	endpoint := containerdEndpoint(t)
	if os.Geteuid() == 0 {
		socket := strings.TrimPrefix(endpoint, "unix://")
		dir, err := os.Open(filepath.Dir(socket)) // the user may not be able to reach it by its path
		require.NoError(t, err)
		defer dir.Close()
		cmd := exec.Command("/proc/self/exe", "-test.run=^TestUnprivilegedOnContainerd$")
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 0}}
		cmd.Env, cmd.Dir = []string{"CONTAINER_RUNTIME_ENDPOINT=/proc/self/fd/3/" + filepath.Base(socket)}, "/"
		cmd.ExtraFiles = []*os.File{dir}
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}
	s := runMeteredSandbox(t, endpoint)
	processes := "20"
	if cgroup.IsV1(cgroup.Root) {
		_, err := s.create("true", processes)
		require.Equal(t, codes.FailedPrecondition, status.Code(err))
		require.ErrorContains(t, err, "run it as root")
		processes = "max"
	}
	cpu, memory, err := s.r.ContainerUsage(t.Context(), s.run("true", processes))
	require.NoError(t, err)
	require.Zero(t, cpu)
	require.Zero(t, memory)
}
