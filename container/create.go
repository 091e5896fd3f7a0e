package container

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"os/user"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/container/internal/sandbox"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/host/childenv"
	"github.com/keelson-dev/keelson/internal/host/confinement"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

// unitPath is where a container finds Task.Dir for a relative Spec.Dir, if it cannot use the path on the machine.
const unitPath = "/unit"

const sharedMemoryPath = "/dev/shm"

// create creates the container without starting it. If it is to outlive the agent, that is recorded between its creation and its start: an
// earlier record could not distinguish a container that never existed from one that has run and is lost.
func (r *run) create(ctx context.Context) error {
	r.state = &state{}
	err := r.check(ctx, &r.Spec, r.policy)
	if err != nil {
		return startError(err)
	}
	config, err := r.containerConfig(ctx)
	if err != nil {
		return startError(err)
	}
	attempt := uint32(0)
	err = r.whileDown(ctx, func() error {
		if attempt > 0 { // the response may have been lost
			if err := r.removeSandboxes(ctx, r.handle.ID()); err != nil {
				return err
			}
			if err := r.removeGuard(ctx, r.handle.ID()); err != nil { // the next sandbox replaces its record
				return err
			}
		}
		attempt++
		return r.createOnce(ctx, proto.CloneOf(config), attempt-1)
	})
	if err == nil && r.Outlives {
		if err = r.saveState(); err == nil {
			err = r.handle.Outlive()
		}
	}
	if err != nil {
		return startError(err)
	}
	return nil
}

func (r *run) createOnce(ctx context.Context, config *runtimeapi.ContainerConfig, attempt uint32) error {
	ref, release, err := r.holdImage(ctx, r.unit)
	if err != nil {
		return err
	}
	defer release()
	pod, err := r.sandboxConfig(ctx, attempt)
	if err != nil {
		return err
	}
	if err := r.mapPorts(pod); err != nil {
		return err
	}
	if r.sandboxID, err = r.rt.RunPodSandbox(ctx, pod, r.RuntimeHandler); err != nil {
		return err
	}
	options := pod.Linux.SecurityContext.NamespaceOptions
	if options.Network == runtimeapi.NamespaceMode_POD {
		if r.state.Address, err = r.findNetwork(ctx); err != nil {
			return err
		}
	}
	if err := r.isolate(ctx, pod); err != nil {
		return err
	}
	if err := r.addHosts(config, pod.Hostname); err != nil {
		return err
	}
	if err := r.checkPorts(ctx); err != nil {
		return err
	}
	config.Image = &runtimeapi.ImageSpec{Image: ref, UserSpecifiedImage: r.Image}
	config.Linux.SecurityContext.NamespaceOptions = options
	if r.containerID, err = r.rt.CreateContainer(ctx, r.sandboxID, config, pod); err != nil {
		return err
	}
	return r.completeContainer(ctx)
}

func (r *run) sandboxConfig(ctx context.Context, attempt uint32) (*runtimeapi.PodSandboxConfig, error) {
	options := &runtimeapi.NamespaceOption{Network: runtimeapi.NamespaceMode_NODE, Pid: runtimeapi.NamespaceMode_CONTAINER}
	config := &runtimeapi.PodSandboxConfig{
		Metadata: &runtimeapi.PodSandboxMetadata{
			Name: r.name, Namespace: cmp.Or(r.namespace, "cluster"), Uid: r.handle.ID(), Attempt: attempt,
		},
		LogDirectory: r.dir, Labels: r.labels(r.handle.ID()),
		Annotations: map[string]string{kruntime.MeterAnnotation: "true", confinement.UnitAnnotation: "true"},
		Linux:       &runtimeapi.LinuxPodSandboxConfig{SecurityContext: &runtimeapi.LinuxSandboxSecurityContext{NamespaceOptions: options}},
	}
	if r.policy.OnLost != agent.Exclusive { // an Exclusive unit's time may have run out while the agent was down
		config.Annotations[graceAnnotation] = strconv.FormatInt(int64(r.policy.GracePeriod()/time.Second), 10)
	}
	if !r.Outlives {
		config.Annotations[kruntime.TetherAnnotation] = "true"
	}
	return config, r.chooseNetwork(ctx, config)
}

// completeContainer provides or verifies the settings that a runtime may have ignored, before the container starts.
func (r *run) completeContainer(ctx context.Context) error {
	resize := r.SharedMemoryBytes > 0 && !r.runsProcesses() && !r.simulated(ctx)
	if r.StopSignal == "" && !resize {
		return nil
	}
	response, err := r.rt.ContainerStatus(ctx, r.containerID, resize)
	if err != nil {
		return err
	}
	if r.StopSignal != "" && response.GetStatus().GetStopSignal() != stopSignals()[r.StopSignal] {
		return fmt.Errorf("the container has the stop signal %s, which this runtime does not send", r.StopSignal)
	}
	if !resize {
		return nil
	}
	if err := sandbox.ParseInfo(response.Info).ResizeSharedMemory(r.SharedMemoryBytes); err != nil {
		return fmt.Errorf("cannot set the size of %s: %w", sharedMemoryPath, err)
	}
	return nil
}

// stopSignals returns the values of Spec.StopSignal.
func stopSignals() map[string]runtimeapi.Signal {
	return map[string]runtimeapi.Signal{
		"SIGHUP": runtimeapi.Signal_SIGNAL_SIGHUP, "SIGINT": runtimeapi.Signal_SIGNAL_SIGINT,
		"SIGQUIT": runtimeapi.Signal_SIGNAL_SIGQUIT, "SIGKILL": runtimeapi.Signal_SIGNAL_SIGKILL,
		"SIGUSR1": runtimeapi.Signal_SIGNAL_SIGUSR1, "SIGUSR2": runtimeapi.Signal_SIGNAL_SIGUSR2,
		"SIGTERM": runtimeapi.Signal_SIGNAL_SIGTERM, "SIGWINCH": runtimeapi.Signal_SIGNAL_SIGWINCH,
	}
}

// containerConfig returns the configuration without the image and the namespaces. It creates the files that the container needs.
func (r *run) containerConfig(ctx context.Context) (*runtimeapi.ContainerConfig, error) {
	config := &runtimeapi.ContainerConfig{
		Metadata: &runtimeapi.ContainerMetadata{Name: "unit"}, Labels: r.labels(r.handle.ID()), LogPath: liveLog,
		Command: r.Command, Args: r.Args, StopSignal: stopSignals()[r.StopSignal],
		Linux: &runtimeapi.LinuxContainerConfig{Resources: r.Limits.resources(), SecurityContext: r.securityContext()},
	}
	for _, device := range r.Devices {
		if isCDI(device) {
			config.CDIDevices = append(config.CDIDevices, &runtimeapi.CDIDevice{Name: device})
		} else {
			config.Devices = append(config.Devices, &runtimeapi.Device{HostPath: device, ContainerPath: device, Permissions: "rw"})
		}
	}
	if err := files.MkdirAllUnsynced(r.dir, 0o700); err != nil {
		return nil, err
	}
	if err := createLog(r.dir); err != nil {
		return nil, err
	}
	env := map[string]string{}
	maps.Copy(env, r.Env)
	if r.newData {
		env[newDataVariable] = "true"
	}
	if err := r.addSecrets(ctx, config, env); err != nil {
		return nil, err
	}
	if err := r.addTokens(config, env); err != nil {
		return nil, err
	}
	var variables []string
	for _, name := range slices.Sorted(maps.Keys(env)) {
		variables = append(variables, name+"="+env[name])
		config.Envs = append(config.Envs, &runtimeapi.KeyValue{Key: name, Value: []byte(env[name])})
	}
	if r.can.Images { // runc would only print "argument list too long"
		if err := childenv.CheckSize(slices.Concat(r.Command, r.Args), variables); err != nil {
			return nil, err
		}
	}
	return config, r.addMounts(ctx, config)
}

func (l Limits) resources() *runtimeapi.LinuxContainerResources {
	const period = 100_000 // microseconds
	resources := &runtimeapi.LinuxContainerResources{MemoryLimitInBytes: l.MemoryBytes, MemorySwapLimitInBytes: l.MemoryBytes}
	if l.MilliCPU > 0 {
		resources.CpuPeriod, resources.CpuQuota = period, l.MilliCPU*period/1000
	}
	if l.Processes > 0 {
		resources.Unified = map[string]string{"pids.max": strconv.FormatInt(l.Processes, 10)}
	}
	return resources
}

// securityContext returns the container's user and restrictions.
func (r *run) securityContext() *runtimeapi.LinuxContainerSecurityContext {
	security := &runtimeapi.LinuxContainerSecurityContext{}
	security.RunAsUser, security.RunAsGroup, _ = parseUser(r.User) // it is valid
	if uid := security.RunAsUser; uid != nil && security.RunAsGroup == nil && !r.knowsGroup(uid.Value) {
		security.RunAsGroup = uid // a runtime would use the group 0
	}
	if r.can.Images {
		confinement.Apply(security)
	}
	if r.Network == IsolatedNetwork { // with these, root could bypass or change the rules
		security.Capabilities = &runtimeapi.Capability{DropCapabilities: []string{"NET_RAW", "NET_ADMIN"}}
	}
	return security
}

// knowsGroup reports whether the runtime is sure to find the group of a user. What an image has is not known.
func (r *run) knowsGroup(uid int64) bool {
	if r.can.Images {
		return false
	}
	_, err := user.LookupId(strconv.FormatInt(uid, 10))
	return err == nil || uid == int64(os.Geteuid())
}
