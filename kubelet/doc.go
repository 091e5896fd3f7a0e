// Package kubelet is the node agent: it turns the pods that a control plane has bound to its node into sandboxes and
// containers of a runtime, keeps them as their specs say, and writes back what became of them.
//
//	agent, err := kubelet.New(c, rt, kubelet.Config{NodeName: "node-1", Root: dir, Address: "127.0.0.1", Authorize: check})
//	go http.Serve(listener, agent.Handler()) // logs, exec, stats; the API server calls it
//	err = agent.Run(ctx)
//
// # How it works
//
// Each pod has one worker. A worker observes (the runtime's lists and statuses, the probes' results), asks a pure function
// for the next step, Next(desired, observed, now), performs that one step and observes again. After a
// restart it adopts the containers that the runtime reports. A worker wakes when the
// API changes its pod, when the runtime reports an event, when a probe changes its mind, when a ConfigMap or Secret that the
// pod uses changes, when a wait is over, and when the relisting (every 10 s) finds a difference.
//
// # Restarts and reboots
//
// A container that the runtime has forgotten is known from the pod's status and from a record below Config.Root. If it was running, it counts as
// terminated with exit code 137 and reason ContainerStatusUnknown, and its restart policy decides what follows. The record is synced to disk before a
// container starts that must not run twice, and when a container exits that is not to be restarted; pods with restartPolicy Always need none. A pod with
// restartPolicy Never that loses its sandbox after it began to run fails. Other pods get a new sandbox and run their init containers again. Restart
// counts never decrease, and a pod's phase never goes backwards.
//
// # The Node
//
// The kubelet creates its Node if there is none, and retries for as long as that or a status update is rejected. A Node that is deleted through the API
// stays deleted until the kubelet restarts, as in Kubernetes. One that is missing for another reason, such as a restore from an older backup, is
// registered again, cordoned if it was. While the runtime is unavailable the Node is not ready, pod statuses stay as they are, and exec probes have no
// result.
//
// # Termination
//
// The preStop hooks of all containers start together and run once. SIGTERM follows each container's hook; sidecars get it after the other containers,
// last to first. SIGKILL comes at the end of the grace period, and at least 2 s after SIGTERM. Meanwhile only readiness probes run.
//
// With Config.ShutdownGracePeriod the kubelet holds an inhibitor lock of systemd-logind. When the machine shuts down, the Node becomes not ready and
// rejects new pods. Its pods fail with the reason Terminated, even if they exit with code 0: first the regular ones, then the critical ones.
//
// # Static pods
//
// Config.StaticPods run without the API server. Each has a mirror pod, which the Node owns and which shows its status; deleting that only has it
// created again. A changed static pod starts after its previous version has stopped. The kubelet never runs a pod with the mirror annotation.
//
// # Clocks
//
// Back-offs, probe delays, grace periods and active deadlines run on the monotonic clock, and containers are ordered by their restart count. A stored
// time that lies in the future counts as now. When the wall clock jumps by more than 30 s, the pods' tokens and certificates are renewed.
//
// # Ordering
//
// A pod's steps are in order, one at a time: volumes, sandbox, init containers one after another, containers. A
// deletion interrupts whatever step is under way. Status writes of one pod are in order; only the newest is written.
//
// # Concurrency
//
// Pods do not wait for each other: every call to the runtime is made by the pod's own goroutine, with a time limit and
// with no lock held. All methods of [Kubelet] may be called from any goroutine. At most one probe per container is in flight.
//
// # Who owns what
//
// Everything below Config.Root is the agent's and is touched through os.Root only. Others may use the runtime, other agents too: the sandboxes of an
// agent have the label keelson.dev/node with its node's name, and it touches no others. Its own whose pod the API does not have are stopped and removed
// once the pods have been read. So agents of one runtime need different names, whatever cluster they belong to. The agent
// owns its Node's status and Lease and its pods' statuses. When Run ends, containers keep running; StopPods ends them.
//
// # Containers and plain processes
//
// The agent asks the runtime what it is. One that has cgroups gets everything that a pod says about its containers: security contexts, the kernel's
// files that are hidden or can't be written, an fsGroup, volumes in memory, limits of volumes, an /etc/hosts. What such a runtime or the agent can't
// do ends in an event, and the pod does not start if it would be less isolated than it asks for: an old runtime has no user namespaces (hostUsers: false).
//
// Each pod has a cgroup with its limits or, if all containers have one, their sum: keelson_NODE/podUID for Guaranteed pods, and below
// keelson_NODE/burstable and keelson_NODE/besteffort for the others; with the systemd driver these are slices. keelson_NODE has the limit for all pods.
// Pods that an earlier release started stay below keelson. A kubelet that may not create cgroups says so if containers share a limit, which then holds
// for each. On cgroup v2, containers get no swap and are killed as a whole when they run out of memory. Node events report an unsuitable cgroup driver,
// and swap that containers can use.
//
// Secret and projected volumes, and so tokens, are in memory if the agent may mount, as root may; otherwise they are on the disk, below Config.Root.
//
// A subPath is mounted by the agent first, so that no program of the pod can put a link in its place meanwhile; that takes the same right. Where the
// agent's mounts are its own, as in a systemd service with PrivateTmp, the runtime would not see them, and neither happens.
//
// A runtime of plain processes (runtime/process) ignores all that except the limits of each container, as its documentation says. With
// it, no new pod starts in a namespace that enforces a Pod Security level.
//
// # Images
//
// They are pulled with each of the pod's pull secrets that names the registry, and then with the credential providers' credentials, until one is
// accepted. The runtime's own credentials come from its configuration. An image that was pulled with a pull secret is available only to pods with the
// same Secret or credentials; any other pod has to pull it. Images that were on the node before are available to all, and so are those that another
// kubelet of the runtime pulled.
//
// # Resources
//
// A resize that does not fit beside the other pods is deferred (the condition PodResizePending) and retried by priority, QoS class and age. A memory
// limit is not lowered below what is in use. Critical and static pods that do not fit preempt others, and are never evicted. A pod that exceeds an
// ephemeral-storage limit is evicted; that is checked every 10 s, on any runtime.
//
// A pod that requests the resource of a device plugin waits for healthy devices, and for the plugin if it is away; it fails only if the node has too
// few devices. Its status reports their health.
//
// # Service accounts
//
// Tokens of projected volumes are asked for in the name of the pod, end with it, and are renewed when four fifths of their time are
// over. While the API server is away a pod keeps the token that it has.
//
// # Persistent volumes
//
// Claims are mounted whose volume is hostPath, local, or a CSI driver's (package kubelet/csi). Drivers are Go values in Config.CSIDrivers, or programs that
// register in Config.Root's directory plugins_registry. The driver local.keelson.dev is the agent itself: its volumes are directories below Config.Root, which
// the agent makes, keeps to their size if the file system has project quotas, and removes only when it is asked to (DELETE /localVolumes/NAME). Any other
// volume ends in an event FailedMount that says so.
//
// Before a volume is mounted the Node's volumesInUse names it, and its volumesAttached has to: so the control plane never detaches what is mounted. A
// pod that has ended gives its volumes back at once, while its object may stay.
//
// A driver is registered within 10 s of its start, or when a pod needs it; the node's CSINode names it then, and the Node's labels have its topology. Of its
// CSIDriver, attachRequired, podInfoOnMount, tokenRequests, serviceAccountTokenInSecrets, requiresRepublish (each minute), volumeLifecycleModes, fsGroupPolicy
// (unless the driver sets the group itself) and seLinuxMount are followed. With the last, a claim's volume is mounted with the label of the pod's seLinuxOptions, if they have a level, and pods of the node with
// another label wait; seLinuxChangePolicy: Recursive opts out. The file system of a claim that grows follows within a minute, while the pod goes on.
//
// # Termination messages
//
// Each container has a file of its own at its terminationMessagePath. Of what it writes there the last 4 KiB are its message; with
// FallbackToLogsOnError the end of its log is, when it failed and wrote nothing. The containers of a pod share 12 KiB.
//
// # Logs
//
// A log of 10 MiB begins another file. Five are kept, all but the newest two compressed; requests for logs read the newest, and follow from one to the
// next.
//
// # The machine
//
// Where the machine is the node's own (runtime.MachineOwner; containerd and CRI-O), the agent keeps it usable, with upstream's defaults. From 85 % of their
// disk on, images go that nothing has used for two minutes, until 80 % are left. With less than 100 MiB of memory, 10 % of the agent's disk, 15 % of the
// images' or 5 % of inodes, the Node says MemoryPressure or DiskPressure, takes fewer pods, and evicts one after another: first those that use more than they
// asked for, by priority. That much is kept back from what pods may ask for; Config has other thresholds. The process gets an oom_score_adj of -999.
// Embedded runtimes and fakes share their machine: there, none of this happens.
//
// # What it does not do
//
// It has no CPU, memory or topology manager. Taints, and the node's readiness as others see it,
// are the node lifecycle controller's.
package kubelet
