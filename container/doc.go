// Package container runs each unit of a kind as one container: as a process, in containerd or another CRI runtime, or with a driver of
// your own. A function from the unit to a [Spec] gives a complete runner, with logs, exec, exit codes, limits and probes.
//
//	func main() {
//		process.Main() // first: this binary also supervises the processes
//		host := &container.Host{Endpoint: os.Getenv("CONTAINER_RUNTIME_ENDPOINT")}
//		runner := container.Runner(host, jobs, func(j *Job) container.Spec {
//			return container.Spec{Image: j.Spec.Image, Command: []string{"sh", "-ec", j.Spec.Script}}
//		})
//		cli.Run(app.Agents(workers), app.Units(jobs).WithRunner(runner))
//	}
//
// docs/containers.md is the guide, and explains which runtimes isolate tenants.
//
// # Life of a container
//
// Each start of a unit gets a new container, in a sandbox of its own. It is removed when the agent has recorded its result. Before an
// agent starts any container, it stops those that a crash has left, and adopts those with [Spec.Outlives].
//
// A unit fails with the reason PrepareFailed if its Spec is invalid, its image cannot be pulled or a Secret is missing, with StartError
// if the runtime cannot start it, with OOMKilled if it exceeds its memory, and otherwise with Error and its exit code. A container that
// is lost without a result, as in a reboot, is started again; its last stop has the reason ContainerLost.
//
// While the runtime is down, the agent takes no new units, and its current units wait. A unit has stopped only when the runtime confirms
// it.
//
// The state is in the subdirectory containers of the agent's DataDir. It includes the Secrets of running containers, unencrypted.
package container
