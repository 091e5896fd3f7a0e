package container

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/internal/confinement"
	"github.com/keelson-dev/keelson/internal/files"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/process"
)

// unitPath is where a container finds Task.Dir for a relative Spec.Dir, if it cannot use the path on the machine.
const unitPath = "/unit"

// create creates the container without starting it. If it is to outlive the agent, that is recorded in between: an earlier record would
// not tell a container that never existed from one that has run and is lost.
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
		}
		attempt++
		return r.createOnce(ctx, config, attempt-1)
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
	sandbox, err := r.sandboxConfig(ctx, attempt)
	if err != nil {
		return err
	}
	if err := r.mapPorts(sandbox); err != nil {
		return err
	}
	if r.sandboxID, err = r.rt.RunPodSandbox(ctx, sandbox, r.RuntimeHandler); err != nil {
		return err
	}
	options := sandbox.Linux.SecurityContext.NamespaceOptions
	if options.Network == runtimeapi.NamespaceMode_POD {
		response, err := r.rt.PodSandboxStatus(ctx, r.sandboxID, false)
		if err != nil {
			return err
		}
		r.state.Address = response.Status.GetNetwork().GetIp()
	}
	if err := r.checkPorts(ctx); err != nil {
		return err
	}
	config.Image = &runtimeapi.ImageSpec{Image: ref, UserSpecifiedImage: r.Image}
	config.Linux.SecurityContext.NamespaceOptions = options
	r.containerID, err = r.rt.CreateContainer(ctx, r.sandboxID, config, sandbox)
	return err
}

func (r *run) sandboxConfig(ctx context.Context, attempt uint32) (*runtimeapi.PodSandboxConfig, error) {
	options := &runtimeapi.NamespaceOption{Network: runtimeapi.NamespaceMode_NODE, Pid: runtimeapi.NamespaceMode_CONTAINER}
	config := &runtimeapi.PodSandboxConfig{
		Metadata: &runtimeapi.PodSandboxMetadata{
			Name: r.name, Namespace: cmp.Or(r.namespace, "cluster"), Uid: r.handle.ID(), Attempt: attempt,
		},
		LogDirectory: r.dir, Labels: r.labels(r.handle.ID()),
		Annotations: map[string]string{kruntime.MeterAnnotation: "true", process.UnitAnnotation: "true"},
		Linux:       &runtimeapi.LinuxPodSandboxConfig{SecurityContext: &runtimeapi.LinuxSandboxSecurityContext{NamespaceOptions: options}},
	}
	if r.policy.OnLost != agent.Exclusive { // whose time may have run out while the agent was down
		config.Annotations[graceAnnotation] = strconv.FormatInt(int64(r.policy.GracePeriod()/time.Second), 10)
	}
	if !r.Outlives {
		config.Annotations[kruntime.TetherAnnotation] = "true"
	}
	if !r.can.SandboxNetwork || r.Network == HostNetwork {
		return config, nil
	}
	switch ready, err := r.condition(ctx, runtimeapi.NetworkReady); {
	case err != nil:
		return nil, err
	case ready:
		options.Network = runtimeapi.NamespaceMode_POD
		config.Hostname = strings.TrimRight(r.name[:min(len(r.name), 63)], "-.")
		config.DnsConfig = upstreamDNS(os.DirFS("/"))
	case r.Network == OwnNetwork:
		return nil, errors.New("the container needs a network of its own, but the runtime has none: configure its CNI plugins")
	}
	return config, nil
}

// upstreamDNS returns the name servers behind systemd-resolved if the machine uses its stub, which a container cannot reach from a
// network of its own. With nil, the runtime copies the machine's configuration.
func upstreamDNS(root fs.FS) *runtimeapi.DNSConfig {
	read := func(name string) *runtimeapi.DNSConfig {
		data, _ := fs.ReadFile(root, name) // it need not exist
		config := &runtimeapi.DNSConfig{}
		for line := range strings.Lines(string(data)) {
			switch words := strings.Fields(line); {
			case len(words) < 2:
			case words[0] == "nameserver":
				config.Servers = append(config.Servers, words[1])
			case words[0] == "search":
				config.Searches = slices.DeleteFunc(words[1:], func(domain string) bool { return domain == "." })
			case words[0] == "options":
				config.Options = append(config.Options, words[1:]...)
			}
		}
		return config
	}
	upstream := read("run/systemd/resolve/resolv.conf")
	if len(upstream.Servers) == 0 || !slices.Equal(read("etc/resolv.conf").Servers, []string{"127.0.0.53"}) {
		return nil
	}
	return upstream
}

// containerConfig returns all but the image and the namespaces. It creates the files that the container needs.
func (r *run) containerConfig(ctx context.Context) (*runtimeapi.ContainerConfig, error) {
	config := &runtimeapi.ContainerConfig{
		Metadata: &runtimeapi.ContainerMetadata{Name: "unit"}, Labels: r.labels(r.handle.ID()), LogPath: liveLog,
		Command: r.Command, Args: r.Args,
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
	for _, name := range slices.Sorted(maps.Keys(env)) {
		config.Envs = append(config.Envs, &runtimeapi.KeyValue{Key: name, Value: []byte(env[name])})
	}
	return config, r.addMounts(config)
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
	if uid := security.RunAsUser; !r.can.Images && uid != nil && security.RunAsGroup == nil && uid.Value != int64(os.Geteuid()) {
		if _, err := user.LookupId(strconv.FormatInt(uid.Value, 10)); err != nil { // a process would be in the machine's group 0
			security.RunAsGroup = uid
		}
	}
	if r.can.Images {
		confinement.Apply(security)
	}
	return security
}
