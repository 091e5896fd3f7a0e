// Package driver turns a few methods that start and stop a workload into a CRI runtime, so that Deployments and Jobs can
// run WebAssembly modules, virtual machines or Go functions.
//
// A [Driver] starts a container and returns a [Task], which can be waited for, stopped and killed. [Go] makes a Task of a
// function. [New] adds what CRI requires: sandboxes, container states, events, log files and error codes. Pass the
// result as keelson.NodeConfig.Runtime. Restarts, probes, volumes and init containers are the kubelet's work.
//
// # Optional features
//
//   - Logs: write to [Container.Stdout] and [Container.Stderr].
//   - kubectl exec, exec probes and exec hooks: implement [Execer] on the Task.
//   - kubectl top, autoscaling and the usage of a unit: implement [StatsReporter] on the Task.
//   - Units with limits: enforce those of the [Container], and set [Config.EnforcesLimits].
//   - Tasks that outlive the process: implement [Recoverer] on the Driver, and set [Config.Dir].
//   - An address for each pod: set [Config.Addresses], and make the task listen on [Container.Address]. Otherwise pods have
//     the node's address.
//
// Test a driver with runtimetest.Suite.
//
// # Restarts
//
// [Runtime.Close] stops all tasks, unless the driver is a Recoverer. With Config.Dir, the next Runtime knows the exit codes
// of earlier containers. A container whose task was lost, as in a crash or reboot, has exit code 255, and the kubelet
// applies the pod's restart policy.
//
// # Not supported
//
// The runtime pulls no images: the driver interprets [Container.Image], and reports a missing image from Start. It isolates
// nothing, so limits and the security context apply only if the driver enforces them. It rejects containers with stdin or
// tty, RuntimeClass handlers, a hostPort that it would have to forward, attach, in-place resize and checkpoints.
package driver
