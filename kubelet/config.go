package kubelet

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/keelson-dev/keelson/internal/node/podstate"
	"github.com/keelson-dev/keelson/kubelet/devices"
	"github.com/keelson-dev/keelson/kubelet/probe"
)

// Config configures a Kubelet. NodeName is required, and so is Root unless StandardLayout is set.
type Config struct {
	// NodeName is the name of the Node that the agent registers and whose pods it runs.
	NodeName string

	// Root is the directory that holds volumes and container logs; it is created with mode 0755, so that containers of
	// any user reach their volumes. One agent at a time may use it. Seccomp profiles of type Localhost are looked for in its
	// directory seccomp.
	Root string

	// StandardLayout uses the paths of the Kubernetes kubelet, which CSI drivers, device plugins, log collectors and backup tools
	// hard-code. Root defaults to /var/lib/kubelet, PodLogsDir to /var/log/pods and LogLinks to /var/log/containers; volumes are in
	// pods/UID/volumes/kubernetes.io~TYPE, where local persistent volumes also appear. Only one kubelet on a machine can have it:
	// New marks Root as this node's, and fails if it belongs to another. Do not change the setting while Root has pods.
	//
	// A keelson.Node also listens on port 10250 unless Port is set. It always keeps the layout that it was created with.
	StandardLayout bool

	// PodLogsDir holds container logs, as NAMESPACE_POD_UID/CONTAINER/N.log. The kubelet deletes only those of its own pods.
	// Empty means the directory logs in Root.
	PodLogsDir string

	// Labels and Taints are given to the Node when it is registered; labels also when it exists already.
	Labels map[string]string
	Taints []corev1.Taint

	// Capacity is what the node offers. Nil means the machine's processors and memory; pods are added when missing. Resources such as
	// example.com/dongle that others have added to the Node's status stay there.
	Capacity corev1.ResourceList

	// KubeReserved and SystemReserved are kept from pods for the kubelet and runtime, and for the operating system: cpu, memory, ephemeral-storage and pid.
	// Their sum is subtracted from the Node's allocatable resources and, with a container runtime, from the cgroup of all pods. Nil reserves nothing.
	KubeReserved, SystemReserved corev1.ResourceList

	// EvictionHard are the levels below which pods are evicted at once, as quantities or percentages, by signal. Nil means memory.available 100Mi,
	// nodefs.available 10%, imagefs.available 15%, and nodefs.inodesFree and imagefs.inodesFree 5%; pid.available has no default. Signals that a map omits
	// have no threshold. All eviction settings need a runtime that owns its machine (runtime.MachineOwner).
	EvictionHard map[string]string

	// EvictionSoft are levels below which pods are evicted once the signal's EvictionSoftGracePeriod has passed. Such a pod gets its termination grace
	// period, but at most EvictionMaxPodGracePeriod; zero means none.
	EvictionSoft              map[string]string
	EvictionSoftGracePeriod   map[string]time.Duration
	EvictionMaxPodGracePeriod time.Duration

	// EvictionMinimumReclaim is how far above its threshold a signal has to recover before evictions stop. Nil means not at all.
	EvictionMinimumReclaim map[string]string

	// MaxPods is the pods resource when Capacity does not say; zero means 110.
	MaxPods int

	// Address is the node's InternalIP, and the host IP of its pods. Empty means 127.0.0.1.
	Address string

	// SecondaryAddress is the InternalIP of the other IP family, for a dual-stack node. Empty means none.
	SecondaryAddress string

	// Port is where the API server finds Handler on Address; zero means that it is not served there.
	Port int32

	// ClusterDNS and ClusterDomain make the resolver configuration of pods with dnsPolicy ClusterFirst. Without
	// ClusterDNS pods get none; an empty domain means cluster.local.
	ClusterDNS    []netip.Addr
	ClusterDomain string

	// ResolverConfig is the resolv.conf(5) that pods' resolver configuration begins with. Empty means /etc/resolv.conf or, where that names only
	// systemd-resolved itself, the file with the servers behind it.
	ResolverConfig string

	// CgroupDriver, systemd or cgroupfs, is for a runtime that doesn't tell its own; containerd 2.0, CRI-O 1.28 and cri-dockerd 0.4 do. Empty means what
	// an older containerd's configuration says, and otherwise that the runtime places cgroups as it likes.
	CgroupDriver string

	// PodPidsLimit is how many processes and threads the containers of a pod may have together; zero means what the machine allows. Runtimes of plain
	// processes have no such limit.
	PodPidsLimit int64

	// AllowedUnsafeSysctls are the kernel's parameters that pods may set beside those that are safe for all
	// (https://kubernetes.io/docs/tasks/administer-cluster/sysctl-cluster/), such as kernel.msgmax or, with all that
	// begins so, net.*. Pods with others fail. Runtimes of plain processes set none.
	AllowedUnsafeSysctls []string

	// APIServer is where pods find the API server (KUBERNETES_SERVICE_HOST and _PORT). The zero value means that they use the
	// cluster IP of the Service default/kubernetes.
	APIServer netip.AddrPort

	// HeartbeatEvery is how often the node's Lease is renewed; zero means 10 s. A Lease lasts four times that.
	HeartbeatEvery time.Duration

	// StatusInterval is how often the Node's status is written when nothing changed; zero means 5 min.
	StatusInterval time.Duration

	// ContainerLogMaxSize is how many bytes a container's log may have before another file is begun; zero means 10 MiB. ContainerLogMaxFiles is how many
	// files of each log are kept, all but the newest two compressed; zero means 5.
	ContainerLogMaxSize  int64
	ContainerLogMaxFiles int

	// LogLinks is a directory, such as /var/log/containers, that gets a link to each container's log, as log collectors expect it. A collector in a pod
	// has to mount PodLogsDir, too, at its own path: the links lead there. Empty means no links.
	LogLinks string

	// RelistEvery is how often the runtime is listed in case its events missed something; zero means 10 s.
	RelistEvery time.Duration

	// RuntimeTimeout bounds a call to the runtime, except pulls (PullTimeout) and what waits for a process by design (a
	// stop: its grace and this); zero means 2 min, and 15 s for lists and statuses.
	RuntimeTimeout time.Duration

	// PullTimeout bounds pulling an image; zero means nothing: runtimes give up by themselves when nothing arrives any more.
	PullTimeout time.Duration

	// MaxParallelImagePulls is how many images are pulled at once. Zero means 5 with a container runtime, and no limit with an embedded one.
	MaxParallelImagePulls int

	// ImageCredentialProviderConfig is a CredentialProviderConfig (kubelet.config.k8s.io/v1, without tokenAttributes) or a directory of them, which New
	// reads. ImageCredentialProviderBinDir holds the providers' executables. Empty means no providers.
	ImageCredentialProviderConfig, ImageCredentialProviderBinDir string

	// RestartDelay is the pause before the second restart of a container that keeps ending; it doubles up to
	// RestartDelayMax, and starts over when a container ran for RestartDelayReset. Zero means 10 s, 5 min, 10 min.
	RestartDelay, RestartDelayMax, RestartDelayReset time.Duration

	// DeviceDrivers prepare the devices of ResourceClaims, by the driver's name. Others register by a socket in Root's directory plugins_registry.
	DeviceDrivers map[string]devices.Driver

	// DevicePlugins opens two sockets below Root: device-plugins/kubelet.sock, where device plugins register, and pod-resources/kubelet.sock for the
	// pod-resources API. Plugins that register through plugins_registry work without it.
	DevicePlugins bool

	// CSIDrivers mount volumes, by the driver's name. Others register by a socket in Root's directory plugins_registry.
	CSIDrivers map[string]CSIDriver

	// AdmitPod is called before each start of a container, with the pod's addresses in its status. The container does not start until it
	// succeeds. Package proxy/networkpolicy uses it to isolate a new pod. Nil admits every pod.
	AdmitPod func(context.Context, *corev1.Pod) error

	// StaticPods returns the pods that the node runs without the API server; the kubelet calls it every two seconds, and creates a mirror pod for each.
	// The pods must be defaulted and valid, refer to no API object, and have a UID that changes when they do. An error is reported, and the pods that come
	// with it still run. keelson.NodeConfig.StaticPodPath sets it to read a directory. Nil means none.
	StaticPods func() ([]*corev1.Pod, error)

	// ShutdownGracePeriod is how long systemd-logind delays a shutdown or reboot of the machine while the kubelet terminates its pods; zero turns graceful
	// node shutdown off. The last ShutdownGracePeriodCriticalPods of it are for pods with a system priority class, which are terminated after the others.
	// The kubelet raises logind's InhibitDelayMaxSec with a file in /run/systemd/logind.conf.d; check it with systemd-inhibit --list.
	ShutdownGracePeriod, ShutdownGracePeriodCriticalPods time.Duration

	// Dial opens the connections of probes and lifecycle hooks to pods; nil means the network.
	Dial probe.DialFunc

	// Authorize decides about each request to Handler, except /healthz; it is required with Port. Nil allows callers in this
	// process, and denies requests that arrive on a socket. AllowAll allows those too.
	Authorize func(*http.Request) error

	// ExtraMetrics is served at /metrics with the kubelet's own metrics. It may be nil.
	ExtraMetrics prometheus.Gatherer

	// Logger is where the agent reports; nil means nowhere.
	Logger *zap.Logger
}

func (c *Config) complete() error {
	if problems := validation.IsDNS1123Subdomain(c.NodeName); len(problems) > 0 {
		return fmt.Errorf("kubelet: Config.NodeName %q: %s", c.NodeName, problems[0])
	}
	if err := c.completeLayout(); err != nil {
		return err
	}
	if c.Address == "" {
		c.Address = "127.0.0.1"
	}
	if err := c.checkAddresses(); err != nil {
		return err
	}
	if c.Port < 0 || c.Port > 65535 {
		return fmt.Errorf("kubelet: Config.Port %d: want 0 to 65535", c.Port)
	}
	if c.Port != 0 && c.Authorize == nil {
		return fmt.Errorf("kubelet: Config.Port %d needs Config.Authorize: set it, to kubelet.AllowAll to let everyone in", c.Port)
	}
	if c.MaxPods < 0 {
		return fmt.Errorf("kubelet: Config.MaxPods %d: want 0 or more", c.MaxPods)
	}
	if c.MaxPods == 0 {
		c.MaxPods = 110
	}
	if c.ContainerLogMaxSize < 0 {
		return fmt.Errorf("kubelet: Config.ContainerLogMaxSize %d: want 0 or more", c.ContainerLogMaxSize)
	}
	if c.ContainerLogMaxSize == 0 {
		c.ContainerLogMaxSize = 10 << 20
	}
	if c.ContainerLogMaxFiles < 0 || c.ContainerLogMaxFiles == 1 {
		return fmt.Errorf("kubelet: Config.ContainerLogMaxFiles %d: want 0, or 2 or more: the newest two are in use", c.ContainerLogMaxFiles)
	}
	if c.ContainerLogMaxFiles == 0 {
		c.ContainerLogMaxFiles = 5
	}
	if c.ClusterDomain == "" {
		c.ClusterDomain = "cluster.local"
	}
	if !slices.Contains([]string{"", driverSystemd, driverCgroupfs}, c.CgroupDriver) {
		return fmt.Errorf("kubelet: Config.CgroupDriver %q: want %s or %s", c.CgroupDriver, driverSystemd, driverCgroupfs)
	}
	if c.PodPidsLimit < 0 {
		return fmt.Errorf("kubelet: Config.PodPidsLimit %d: want 0 or more", c.PodPidsLimit)
	}
	for _, pattern := range c.AllowedUnsafeSysctls {
		if err := checkSysctl(pattern); err != nil {
			return fmt.Errorf("kubelet: Config.AllowedUnsafeSysctls: %w", err)
		}
	}
	for _, d := range []struct {
		name  string
		value *time.Duration
		zero  time.Duration
	}{
		{"HeartbeatEvery", &c.HeartbeatEvery, 10 * time.Second},
		{"StatusInterval", &c.StatusInterval, 5 * time.Minute},
		{"RelistEvery", &c.RelistEvery, 10 * time.Second},
		{"RuntimeTimeout", &c.RuntimeTimeout, 2 * time.Minute},
		{"PullTimeout", &c.PullTimeout, 0},
		{"ShutdownGracePeriod", &c.ShutdownGracePeriod, 0},
		{"ShutdownGracePeriodCriticalPods", &c.ShutdownGracePeriodCriticalPods, 0},
		{"RestartDelay", &c.RestartDelay, podstate.RestartDelay},
		{"RestartDelayMax", &c.RestartDelayMax, podstate.RestartDelayMax},
		{"RestartDelayReset", &c.RestartDelayReset, podstate.RestartDelayReset},
	} {
		if *d.value < 0 {
			return fmt.Errorf("kubelet: Config.%s is %v: want zero or more", d.name, *d.value)
		}
		if *d.value == 0 {
			*d.value = d.zero
		}
	}
	if c.ShutdownGracePeriodCriticalPods > c.ShutdownGracePeriod {
		return fmt.Errorf("kubelet: Config.ShutdownGracePeriodCriticalPods is %v: want at most ShutdownGracePeriod, %v", c.ShutdownGracePeriodCriticalPods, c.ShutdownGracePeriod)
	}
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	return nil
}

// queryTimeout bounds calls that only read.
func (c *Config) queryTimeout() time.Duration { return min(c.RuntimeTimeout, 15*time.Second) }
