package clustersim_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// What the containers of the workload expect.
const (
	configPath = "/config" // a ConfigMap, with the key version
	secretPath = "/secret" // a Secret, with the key version
	dataPath   = "/data"   // a claim
	onceImage  = "once"    // used only with restartPolicy: Never
)

var errUnavailable = status.Error(codes.Unavailable, "the runtime is down")

// nodeRuntime is the fake runtime, with containers that check their volumes when they start.
type nodeRuntime struct {
	*runtimetest.Runtime
	sim   *simulation
	down  atomic.Bool // all calls fail
	flaky atomic.Bool // some calls report a failure after they have succeeded
	calls atomic.Int64

	mu         sync.Mutex
	containers map[string]container // by containerKey
}

// container is what a container was created with.
type container struct {
	pod, uid    string
	name, image string
	mounts      map[string]string // host paths by container path
}

func newRuntime(s *simulation, number int) *nodeRuntime {
	r := &nodeRuntime{sim: s, containers: map[string]container{}}
	r.Runtime = runtimetest.New(runtimetest.Config{
		Addresses: netip.MustParsePrefix(fmt.Sprintf("10.88.%d.0/24", number)),
		Fault:     r.fault,
	})
	return r
}

func (r *nodeRuntime) fault(call runtimetest.Call) (f runtimetest.Fault) {
	if r.down.Load() {
		r.sim.count(runtimeCallFailed, 1)
		return runtimetest.Fault{Err: errUnavailable}
	}
	switch call.Method {
	case "RunPodSandbox", "CreateContainer", "StopContainer", "StopPodSandbox", "RemoveContainer", "RemovePodSandbox":
		f.Delay = 30 * time.Millisecond // so that faults can hit a pod between two steps
		f.Lie = r.lostReply()
	}
	return f
}

func (r *nodeRuntime) lostReply() error {
	if !r.flaky.Load() || r.calls.Add(1)%2 == 0 {
		return nil
	}
	r.sim.count(runtimeCallFailed, 1)
	return errUnavailable
}

func (r *nodeRuntime) CreateContainer(ctx context.Context, sandbox string, config *runtimeapi.ContainerConfig, pod *runtimeapi.PodSandboxConfig) (string, error) {
	c := container{pod: pod.Metadata.Name, uid: pod.Metadata.Uid, name: config.Metadata.Name, image: config.Image.Image, mounts: map[string]string{}}
	for _, m := range config.Mounts {
		c.mounts[m.ContainerPath] = m.HostPath
	}
	r.mu.Lock()
	r.containers[containerKey(sandbox, config.Metadata)] = c
	r.mu.Unlock()
	return r.Runtime.CreateContainer(ctx, sandbox, config, pod)
}

// containerKey identifies a container without its ID, which a lost reply does not reveal.
func containerKey(sandbox string, m *runtimeapi.ContainerMetadata) string {
	return fmt.Sprint(sandbox, "/", m.Name, "/", m.Attempt)
}

func (r *nodeRuntime) StartContainer(ctx context.Context, id string) error {
	found, err := r.list(ctx, &runtimeapi.ContainerFilter{Id: id})
	if err != nil {
		return err
	}
	if err := r.Runtime.StartContainer(ctx, id); err != nil {
		return err
	}
	for _, c := range found {
		r.sim.containerStarted(c)
	}
	sleep(ctx, 30*time.Millisecond)
	return r.lostReply()
}

func (r *nodeRuntime) list(ctx context.Context, filter *runtimeapi.ContainerFilter) ([]container, error) {
	listed, err := r.ListContainers(ctx, filter)
	r.mu.Lock()
	defer r.mu.Unlock()
	var found []container
	for _, c := range listed {
		found = append(found, r.containers[containerKey(c.PodSandboxId, c.Metadata)])
	}
	return found, err
}

func (r *nodeRuntime) running(ctx context.Context) ([]container, error) {
	return r.list(ctx, &runtimeapi.ContainerFilter{State: &runtimeapi.ContainerStateValue{State: runtimeapi.ContainerState_CONTAINER_RUNNING}})
}

// reboot ends all containers. The runtime then reports them as exited, as containerd does, or forgets them.
func (r *nodeRuntime) reboot(forget bool) {
	if forget {
		r.Restart(true)
	} else {
		r.Reboot()
	}
}

func (r *nodeRuntime) close() { r.sim.must("close the runtime", r.Close(context.Background())) }

// containerStarted simulates the process of a container.
func (s *simulation) containerStarted(c container) {
	s.pods.mu.Lock()
	defer s.pods.mu.Unlock()
	if strings.Contains(c.image, onceImage) {
		s.count(neverPodRan, 1)
		if slices.Contains(s.pods.started[c.uid], c.name) {
			s.failf("pod %s has restartPolicy: Never, and its container %s ran twice", c.pod, c.name)
		}
	}
	s.pods.started[c.uid] = append(s.pods.started[c.uid], c.name)
	for _, path := range []string{configPath, secretPath} {
		if dir := c.mounts[path]; dir != "" {
			if data, err := os.ReadFile(filepath.Join(dir, "version")); err != nil || len(data) == 0 {
				s.failf("pod %s started with an empty file in %s (error: %v)", c.pod, path, err)
			}
		}
	}
	dir := c.mounts[dataPath]
	if dir == "" {
		return
	}
	// A StatefulSet's pod keeps its name and its claim, and the workload never reuses a name.
	file := filepath.Join(dir, "owner")
	data, err := os.ReadFile(file)
	switch {
	case s.pods.claims[c.pod] == "" && errors.Is(err, fs.ErrNotExist):
		s.must("write to a claim", os.WriteFile(file, []byte(c.pod), 0o600))
		s.pods.claims[c.pod] = file
	case string(data) == c.pod:
		s.count(claimReread, 1)
	default:
		s.failf("pod %s has lost its data: %s contains %q (error: %v); it was written to %s", c.pod, file, data, err, s.pods.claims[c.pod])
	}
}
