package container

import (
	"time"
)

// Spec describes the container of a unit. A setting that the runtime cannot provide fails the unit, and is never ignored.
type Spec struct {
	// Image is required by runtimes that have images, and must be empty for processes.
	//
	// It is pulled if it is missing, or has the tag latest or no tag. The agent removes the images that it has pulled when they have been
	// unused for a day, or sooner if their disk is over 85% full.
	Image string

	// PullSecret names a Secret of the type kubernetes.io/dockerconfigjson in the unit's Needs.Secrets. An image that was pulled with such
	// a Secret is not shared with other namespaces. Empty means none.
	PullSecret string

	// PullAlways contacts the registry for each binding and each new spec, even if the image is present.
	PullAlways bool

	// Command replaces the image's entrypoint and its arguments, and Args only the arguments. No shell or variable is involved.
	Command, Args []string

	// StopSignal asks the container's first process to exit: SIGTERM, SIGINT, SIGQUIT, SIGHUP, SIGUSR1, SIGUSR2, SIGWINCH or SIGKILL.
	// Empty means the image's, or else SIGTERM.
	StopSignal string

	// Env adds to the image's environment. A process otherwise gets only PATH, HOME, USER, LANG, TZ and TMPDIR from the agent.
	Env map[string]string

	// Dir is the working directory. A relative one, such as ".", is in the unit's Task.Dir, which is then mounted. Empty means the
	// image's, or "." without an image.
	Dir string

	// User is a numeric "UID" or "UID:GID". Empty means the image's, or the agent's for a process. A UID alone is also the GID,
	// except for a process whose user has a group on the machine.
	User string

	// Secrets and Mounts give the container variables, files and directories. Nil means none.
	Secrets []Secret
	Mounts  []Mount

	// Devices are paths on the machine, such as /dev/kvm, or CDI names, such as nvidia.com/gpu=0. See agent.UnitStatus.Devices.
	Devices []string

	// The zero values mean no limits, and the default network.
	Limits  Limits
	Network Network

	// Egress lists additional destinations that a container in an IsolatedNetwork may connect to, as in "10.1.0.0/16", "10.0.0.7" or
	// "10.0.0.7:443".
	Egress []string

	// Hosts maps further names in /etc/hosts to IP addresses. The file also has the container's own name, and the machine's entries
	// unless the network is isolated. For a process it is a mount.
	Hosts map[string]string

	// SharedMemoryBytes is the size of /dev/shm, whose contents count against Limits.MemoryBytes. 0 means the runtime's, which is 64 MiB
	// in containerd. Processes share the machine's, which must be at least as large.
	SharedMemoryBytes int64

	// Ports maps names in the unit's Needs.Ports to the numbers at which the container listens in a network of its own. For a name that is
	// not listed, and in the machine's network, it must listen at agent.UnitStatus.Port.
	Ports map[string]int

	// RuntimeHandler is the runtime's name for a configuration, such as runsc for gVisor. Empty means its default.
	RuntimeHandler string

	// These are as in agent.Probes. Without Startup and Readiness, the unit is ready when its container has started.
	Startup, Readiness, Liveness Probe

	// Outlives keeps the container running while its agent restarts or is upgraded. The next agent with the same DataDir adopts it, with
	// its readiness, exit code and output. It is still stopped when its agent leaves, as an ephemeral one does. An Exclusive unit needs
	// Policy.MaxStarts 1 for it. Up to 64 MiB of the output that it writes without an agent is kept.
	Outlives bool
}

// Secret gives a container a Secret of the unit's Needs.Secrets. Its values are masked in the log.
type Secret struct {
	// Name is required.
	Name string

	// Path is a directory in the container, which gets a file for each key. The files follow changes of the Secret, all at once.
	// Empty means an environment variable for each key.
	Path string

	// Keys selects keys, and maps each to the name of its file or variable. Nil means all, under their own names.
	Keys map[string]string

	// Restarts restarts the unit when those values change, if it has a start left. All units that share the Secret then restart at once.
	Restarts bool
}

// Mount gives a container a directory of its unit, an entry of the machine's cache, or a path of the machine.
type Mount struct {
	// Path is the mount point in the container.
	Path string

	// Dir is a directory in the unit's Task.Dir, which is created and is writable for any user. Empty means all of Task.Dir.
	Dir string

	// Data takes Dir from Task.DataDir instead, and makes Spec.User its owner. Path may then be relative to Task.Dir, which also works for
	// a process without a mount namespace. The container gets KEELSON_NEW_DATA=true while Task.NewData is set. After a change of Spec.User,
	// the application must change the owner of the files in it.
	Data bool

	// Cache is the key of an entry of agent.Task.Cache, instead of Dir. A wrapper of Runner.Prepare must have asked for it. The mount is
	// always read-only. Path may be relative as with Data, which gives a process a symbolic link unless ReadOnly is set.
	Cache string

	// SharedCache makes Cache the key of an entry of agent.Task.SharedCache.
	SharedCache bool

	// HostPath is an absolute path on the machine, instead of Dir. Never accept it from a tenant.
	HostPath string

	// ReadOnly keeps the container from writing there.
	ReadOnly bool
}

// Limits are enforced on a container's processes together. 0 means no limit. They do not affect placement: see agent.Needs.Resources.
type Limits struct {
	MilliCPU    int64 // thousandths of a CPU, at least 10
	MemoryBytes int64 // including swap; at least 1 MiB, except with a driver
	Processes   int64 // including threads
}

// Network is the network of a container. The zero value means OwnNetwork in a CRI runtime, and the machine's for a process.
type Network string

const (
	// HostNetwork is the machine's network.
	HostNetwork Network = "Host"

	// OwnNetwork is a network namespace of the container's own, with an address from the runtime's network, which is then required.
	OwnNetwork Network = "Own"

	// IsolatedNetwork is an OwnNetwork that reaches only public addresses, its name servers and Spec.Egress: neither other containers,
	// nor the machine and its subnets, nor private and link-local addresses. Only dials, probes and connections to its published ports
	// reach it. It cannot forge its source address, and has no raw sockets.
	//
	// The rules are in the container's network, where they outlast the agent and a reload of the machine's firewall. The machine's nftables
	// table keelson-isolation also covers an address that the machine gains later, at once, if the container is attached by a veth pair.
	// Within five seconds, a running agent restores that table, and adds new addresses and their subnets to the container's rules.
	//
	// It needs containerd with runc, the command nft, the kernel module nft_fib_inet, and an agent that is root in containerd's network.
	IsolatedNetwork Network = "Isolated"
)

// Probe is a health check of a container. The zero value means none.
type Probe struct {
	// Command runs in the container, and must exit with 0. At its timeout it is killed with its descendants. With a CRI
	// runtime, that needs containerd with runc and an agent that is root; otherwise only its first process is killed.
	Command []string

	// Port is an alternative to Command, and must accept a TCP connection wherever a dial would reach it. With Path, an HTTP GET must
	// return 200 to 399; a redirect is not followed.
	//
	// In the machine's network, the container does not start while another process has that port, which would answer for it.
	Port int
	Path string

	// These are as in agent.Probe, but a Period below 100 ms counts as 100 ms.
	Period, Timeout time.Duration
	Failures        int
}
