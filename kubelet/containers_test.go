package kubelet_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// registry is a fake container runtime that pulls images with only one password.
type registry struct {
	*runtimetest.Runtime
	mu    sync.Mutex
	tried []string
}

func (r *registry) RuntimeConfig(context.Context) (*runtimeapi.RuntimeConfigResponse, error) {
	return &runtimeapi.RuntimeConfigResponse{Linux: &runtimeapi.LinuxRuntimeConfiguration{CgroupDriver: runtimeapi.CgroupDriver_CGROUPFS}}, nil
}

func (r *registry) PullImage(ctx context.Context, image *runtimeapi.ImageSpec, auth *runtimeapi.AuthConfig, pod *runtimeapi.PodSandboxConfig) (string, error) {
	r.mu.Lock()
	r.tried = append(r.tried, auth.GetPassword())
	r.mu.Unlock()
	if strings.Contains(image.Image, "private") && auth.GetPassword() != "right" {
		return "", errors.New("unauthorized")
	}
	return r.Runtime.PullImage(ctx, image, auth, pod)
}

func newContainers(t *testing.T) (*node, *registry) {
	r := &registry{Runtime: runtimetest.New(runtimetest.Config{})}
	return newNodeOn(t, r.Runtime, r), r
}

// TestPullSecretsAreTried checks that a pod waits for its second pull secret.
func TestPullSecretsAreTried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, r := newContainers(t)
		secret := func(name, password string) {
			n.cp.Apply(`{apiVersion: v1, kind: Secret, metadata: {name: ` + name + `}, type: kubernetes.io/dockerconfigjson, stringData: {.dockerconfigjson: '{"auths": {"reg.org": {"username": "u", "password": "` + password + `"}}}'}}`)
		}
		secret("first", "wrong")
		n.run(podOf("web", "imagePullSecrets: [{name: first}, {name: second}]\ncontainers: [{name: main, image: reg.org/private, command: [serve]}]"))
		p := n.wait("web", func(p *corev1.Pod) bool {
			return len(p.Status.ContainerStatuses) > 0 && p.Status.ContainerStatuses[0].State.Waiting != nil && p.Status.ContainerStatuses[0].State.Waiting.Reason == "ErrImagePull"
		})
		require.Contains(t, p.Status.ContainerStatuses[0].State.Waiting.Message, "unauthorized")
		time.Sleep(time.Second) // events are written a little later
		synctest.Wait()
		said := ""
		for _, e := range controllertest.List(n.cp, kind.Event, "default") {
			said += e.Message + "\n"
		}
		require.Contains(t, said, `Pull secret second is not used: secret "second" not found`)
		secret("second", "right")
		changed := time.Now()
		n.wait("web", ready)
		require.Less(t, time.Since(changed), 5*time.Second, "in the bubble's time: it does not wait for the end of the back-off")
		r.mu.Lock()
		defer r.mu.Unlock()
		require.Equal(t, []string{"wrong", "right"}, r.tried[len(r.tried)-2:])
	})
}

// pluginRuntime is a container runtime whose network is not ready until its CNI plugin is installed.
type pluginRuntime struct {
	*registry
	installed atomic.Bool
}

func (r *pluginRuntime) Status(context.Context, bool) (*runtimeapi.StatusResponse, error) {
	return &runtimeapi.StatusResponse{Status: &runtimeapi.RuntimeStatus{Conditions: []*runtimeapi.RuntimeCondition{
		{Type: runtimeapi.RuntimeReady, Status: true},
		{Type: runtimeapi.NetworkReady, Status: r.installed.Load(), Reason: "NetworkPluginNotReady", Message: "cni plugin not initialized"},
	}}}, nil
}

func TestPodsWaitForTheNetworkPlugin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &pluginRuntime{registry: &registry{Runtime: runtimetest.New(runtimetest.Config{})}}
		n := newNodeOn(t, r.Runtime, r)
		n.run(podOf("web", serving))
		n.run(podOf("plugin", "hostNetwork: true\n"+serving))
		n.wait("plugin", ready)
		time.Sleep(130 * time.Second) // any other failure's back-off would have most of a minute left
		synctest.Wait()
		sandboxes, err := r.ListPodSandbox(t.Context(), nil)
		require.NoError(t, err)
		require.Len(t, sandboxes, 1)
		var warnings []string
		for _, e := range controllertest.List(n.cp, kind.Event, "default") {
			if e.InvolvedObject.Name == "web" {
				warnings = append(warnings, e.Reason+" "+e.Message)
				require.EqualValues(t, 1, e.Count)
			}
		}
		require.Equal(t, []string{"NetworkNotReady Error: network is not ready: NetworkReady=false reason:NetworkPluginNotReady message:cni plugin not initialized"}, warnings)

		r.installed.Store(true)
		time.Sleep(6 * time.Second)
		synctest.Wait()
		require.Contains(t, n.processes("web"), "main")
	})
}

// TestFullVolume checks that a pod fails if it exceeds its volume's size limit.
func TestFullVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _ := newContainers(t)
		pod := n.run(podOf("web", "volumes: [{name: v, emptyDir: {sizeLimit: 4Ki}}]\ncontainers: [{name: main, image: app, command: [serve], volumeMounts: [{name: v, mountPath: /v}]}]"))
		n.wait("web", ready)
		require.NoError(t, os.WriteFile(filepath.Join(n.root, "pods", string(pod.UID), "volumes/v/big"), make([]byte, 64<<10), 0o600))
		time.Sleep(time.Minute) // until it is measured again
		p := n.wait("web", func(p *corev1.Pod) bool { return p.Status.Phase == corev1.PodFailed })
		require.Equal(t, "Evicted", p.Status.Reason)
		require.Contains(t, p.Status.Message, `EmptyDir volume "v" exceeds the limit "4Ki"`)
		time.Sleep(time.Second)
		synctest.Wait()
		require.Empty(t, n.processes("web"))
	})
}

// TestRestartAllContainers checks that a pod restarts from its init container when a container's restart rule requests it.
func TestRestartAllContainers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, runtimetest.New(runtimetest.Config{Behave: func(p runtimetest.Process) runtimetest.Behavior {
			switch {
			case p.Container == "init":
				return runtimetest.Behavior{Exits: true}
			case p.Container == "main" && p.Attempt == 0:
				return runtimetest.Behavior{Exits: true, After: time.Second, Code: 42}
			}
			return runtimetest.Behavior{TermCode: 143}
		}}))
		n.run(podOf("web", `restartPolicy: Never
initContainers: [{name: init, image: app}]
containers:
- {name: main, image: app, restartPolicy: Never, restartPolicyRules: [{action: RestartAllContainers, exitCodes: {operator: In, values: [42]}}]}
- {name: other, image: app}`))
		p := n.wait("web", func(p *corev1.Pod) bool { return ready(p) && p.Status.ContainerStatuses[0].RestartCount > 0 })
		require.Equal(t, []int32{1, 1, 1}, []int32{
			p.Status.InitContainerStatuses[0].RestartCount, p.Status.ContainerStatuses[0].RestartCount, p.Status.ContainerStatuses[1].RestartCount,
		})
		require.Equal(t, []string{"RestartAllContainersOnContainerExits"}, controllertest.Get(n.cp, kind.Node, "", "n1").Status.DeclaredFeatures)
	})
}
