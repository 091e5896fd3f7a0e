// Package cri talks to a container runtime over its socket: containerd, CRI-O, cri-dockerd, or any server of CRI v1. It
// also makes such a server of any runtime.Runtime.
//
// # Use
//
//	rt, err := cri.Dial(ctx, "unix:///run/containerd/containerd.sock", cri.Config{})
//
// [Dial] returns when the runtime has answered a Version call and speaks CRI v1. The [Runtime] is a runtime.Runtime
// like any other. [Register] is the way back: it serves a runtime.Runtime on a gRPC server, so that crictl or another
// kubelet can use it.
//
// # Time-outs and errors
//
// Every call ends at the latest after Config.CallTimeout, in addition to what its context says; pulls have their own
// limit, stopping a container and running a command get their own time on top, event streams have none. Errors are
// the statuses that the runtime sent. A connection that breaks is made again by gRPC; calls fail with Unavailable
// until it stands.
//
// # Streams
//
// Exec, Attach and PortForward answer with the URL of the runtime's own streaming server. StreamExec, StreamAttach and StreamPortForward of
// runtime.Streamer connect to it, over SPDY, and carry what goes in and out. That server listens on loopback where it is not configured otherwise, so
// they work on the runtime's machine, and in its network namespace. ExecSync needs none.
//
// # The machine
//
// A node agent looks after the machine of such a runtime: it removes unused images and ends pods when memory or disk run short. Config.SharedMachine
// keeps it from that.
//
// # Limits and usage
//
// A sandbox with runtime.MeterAnnotation and no cgroup parent gets a parent of its own, below /keelson-units or, with the systemd driver,
// keelson_units.slice. It outlasts the container, so that [Runtime.ContainerUsage] works after the exit, and is removed with the sandbox.
// Its figures include the few megabytes and milliseconds that runc needs. With cgroup v1 the parent also holds the process limit,
// against which the threads of runc count while it starts a process.
//
// That needs root and the host's /sys/fs/cgroup, and busctl with the systemd driver. Without them the usage is unknown, and with cgroup
// v1 a process limit fails CreateContainer with FailedPrecondition.
//
// # Concurrency and ownership
//
// A Runtime may be used from any goroutine. Close ends its connections and every call that is under way.
//
// # What it does not do
//
// It does not start a runtime, and does not look for one: the endpoint is given. CRI's streaming forms of the list
// calls are not used, except by Register, which refuses them. With CRI-O, privileged containers fail where root itself lacks a capability.
package cri
