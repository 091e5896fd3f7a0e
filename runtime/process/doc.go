// Package process runs pods as plain operating system processes: the container runtime that needs no root, no images
// and no other program. It implements runtime.Runtime, runtime.Streamer, runtime.CapabilityReporter and runtime.Meter.
//
// # Use
//
//	func main() {
//		process.Main() // first: this program may be started again as the supervisor of a pod
//		rt, err := process.New(process.Config{Root: "/var/lib/example/runtime"})
//		...
//		defer rt.Close(ctx)
//	}
//
// A container's command and args are executed as they are; its image is a name and nothing more, unless Config.Images
// says what it would bring. A container without a command is refused.
//
// # Supervisors
//
// Each sandbox has a supervisor: this program, executed again, in a session of its own. It starts the containers,
// writes their logs in CRI's format, reaps, keeps exit codes, and writes the pod's state to Root after each change.
// It listens on a unix socket there; the agent (whoever holds the [Runtime]) asks it, and is told of every change.
// It is a process because only a parent learns how a process ended, and one for each pod, so that none ends with another's.
// Because it outlives the agent, a new Runtime on the same Root finds all pods as they are, after Close as well as
// after kill -9, and restarts nothing. It ends when the sandbox is removed. Root may be moved within its file system while no
// Runtime has it open, whether pods run or not.
//
// The exception is a sandbox with runtime.TetherAnnotation. Its supervisor kills the containers and exits as soon as the agent dies or
// closes the Runtime. The next Runtime finds them exited with code 137, in a sandbox that is not ready.
//
// A sandbox exists from the moment its record is on disk, which is before its supervisor is started. The supervisor
// inherits a file lock; a lock that is free means that no supervisor lives. Processes are known by pid, start
// time and boot ID, and never killed on the word of a pid alone.
//
// A sandbox's files are not synced. If a power cut or anything else makes its record unreadable, [New] logs that, ends the
// sandbox's processes and removes it; the kubelet then starts the pod again. Other pods are not affected.
//
// In a program that does not call [Main] first thing, or with Config.InProcess, the agent itself supervises. Its pods
// end with it: on Close after Config.StopGrace, and on Linux, by the parent-death signal, also when it is killed. On
// other systems a killed agent leaves them running unsupervised, until the next Runtime on that Root kills them.
//
// # Namespaces
//
// On Linux a supervisor is started with the best of what the machine allows, which Status with verbose tells:
//
//   - as root: a mount namespace per container and a pid namespace per pod;
//   - as anybody else: the same inside a user namespace, in which the user has the same ids as outside and containers
//     have no capabilities;
//   - without a pid namespace where /proc can't be mounted (inside many containers);
//   - none.
//
// With a mount namespace a container sees the host's files except Config.Hidden, and on top its mounts, each at its own path. A path that
// does not exist is made in memory: the deepest directory that does exist is replaced, for that container, by one
// with the same entries. New files in such a directory stay in the container, and files that appear in the host's
// directory later are not seen. With it come the pod's hostname, its resolv.conf, readOnlyRootFilesystem, and an
// /etc/hosts with the pod's name followed by the entries that the machine had when the sandbox was created. Without
// a mount namespace a mount somewhere else than where it is on the host fails CreateContainer, and says what to do,
// unless the image's programs look for their mounts below a directory that they are told: see Image.MountRoot. Only the mount at
// /var/run/secrets/kubernetes.io/serviceaccount is left out then, and the container starts: clusters give it to every container, and
// most don't look at it. Such a program can't reach the API as its service account. The file for a container's termination message is not at
// terminationMessagePath then either: programs find its path in KEELSON_TERMINATION_LOG, which is not set where the mount is possible.
//
// With a pid namespace, killing the supervisor kills the pod. Without one, the parent-death signal ends main
// processes, and what is left is found by mount namespace, session and a marker in the environment
// (KEELSON_CONTAINER).
//
// With a pid namespace, process 1 is the supervisor. What root writes to /proc/1/fd/1 and /proc/1/fd/2 goes to the log of the pod's
// longest-running container. Other users, and all containers of an agent that is not root, get "permission denied". Without a pid
// namespace, process 1 is the machine's.
//
// Containers start with umask 022, except on darwin when the agent itself supervises them.
//
// # Stopping
//
// StopContainer sends the container's stop signal (SIGTERM) to the main process's group, and after the grace SIGKILL
// to every process of the container. When the main process ends, however it does, so do its descendants, as in a
// container. The sandbox calls give Config.StopGrace.
//
// # Units
//
// In a sandbox of package container, the stop signal goes to the main process alone. The processes that are left when it exits get
// SIGTERM and the rest of the grace period. When a command of ExecSync exits, the rest of its session is killed.
//
// With PID namespaces and Linux 5.8, up to 64 such sandboxes share a supervisor process; otherwise each has its own, like a pod. Each
// container then has a PID namespace of its own, whose process 1 is keelson-init: this program again, stopped before most of its packages
// are initialized. That ignores signals from the container. If a shared supervisor dies, all its containers are killed and reported as
// a pod's are, and the next sandbox starts another. It takes sandboxes only from the Runtime that has started it, and exits when that is
// gone and its last sandbox is removed. A crash is recorded in Root/supervisor.log.
//
// # Limits
//
// A container with a CPU, memory or process limit gets a cgroup below the agent's own, with cgroup v2 or v1.
// It holds the container from its first instruction on, and the commands that are executed in it, but not the supervisor. The container
// gets no swap. If the kernel has killed one of its processes for lack of memory and the container fails, the reason is OOMKilled.
// Limits guard against accidents: a container that runs as the agent's user can leave its cgroup.
//
// For a unit, a limit that cannot be enforced fails CreateContainer with FailedPrecondition, and so does a change of limits. A pod's
// container runs without it, and its status has the cause in the annotation runtime.keelson.dev/unenforced-limits. Its limits can be
// changed while it runs, but a new kind of limit applies only to the next container.
//
// Cgroup v1 needs root. Cgroup v2 needs Linux 5.7 and a cgroup that the agent may change. Before the first container with limits, all
// processes of that cgroup are moved to its child keelson-agent, because it cannot both have processes and limit its children.
//
// Under systemd, the service or scope needs Delegate=yes, and OOMPolicy=continue to survive a container's OOM kill. With cgroup v2,
// KillMode=process also needs DelegateSubgroup=keelson-agent, from systemd 254, or the service could not start again while containers
// run. As root, ExecStart can instead begin with "systemd-run --scope -p Delegate=yes", which gives each run a cgroup of its own.
//
// # Usage
//
// [Runtime.ContainerUsage] reports what a container's cgroup has counted. Its memory includes the page cache. Without a cgroup, the CPU
// time is that of the main process and the descendants that it has waited for, and the memory is that of the largest among them, or 0
// if that is no more than the supervisor's. With runtime.MeterAnnotation, all processes are also counted just before a stop.
//
// # Network
//
// Processes are in the host's network. On Linux each pod has an address of its own from Config.Addresses, inside
// 127.0.0.0/8, which nobody else is given while the sandbox exists; programs are expected to bind to it (the field status.podIP),
// and ports below the unprivileged limit need root. Elsewhere all pods are 127.0.0.1.
//
// A pod's host ports (PortMappings) are served by its supervisor while the sandbox is ready: TCP and UDP at Config.HostAddress, or at the address
// that the mapping names, lead to the pod's. Nothing listens at all addresses of the machine, where it would be in the way of programs; who
// wants a port to be reached from outside names the machine's address (hostIP). A port that is taken, or that needs more privilege, fails
// RunPodSandbox, as SCTP does. All nodes of a machine share its ports.
//
// # Concurrency and ownership
//
// A Runtime may be used from any goroutine. One Runtime at a time owns Root, which is only readable by its user. Calls
// about one container exclude each other where they must, different pods share nothing. Lists and statuses are answered
// from what supervisors have told, without asking them. A call whose context ends may still be carried out.
//
// # What it does not do
//
// It isolates nothing but the view of files. Requests, seccomp, capabilities and privileged mean nothing. Users
// other than the agent's are possible only for root; otherwise runAsUser is ignored, and containers run as the
// agent's user. Nor do sysctls, seLinuxOptions, appArmorProfile, procMount, mountPropagation, hostIPC, hostPID and shareProcessNamespace change
// anything: processes of a pod see each other where it has a pid namespace, and everybody's where it has none. Probing a pod's processes from another pod is not prevented. Checkpoints are refused. On darwin there
// are no namespaces, no terminals, no stats, and descendants that leave their process group are not found; on other
// systems New returns an error. A service manager that kills the whole group of processes of the agent (systemd's
// KillMode=control-group) kills the pods.
package process
