package runtimetest

import (
	"context"
	"io"
	"net/netip"
	"time"

	"github.com/keelson-dev/keelson/internal/node/fakeprocess"
)

// Config configures a Runtime; the zero value works.
type Config struct {
	// Addresses is where pods get their addresses from, one each. The zero value means 10.88.0.0/16.
	Addresses netip.Prefix

	// HostAddress is the address of pods in the host's network. The zero value means 127.0.0.1.
	HostAddress netip.Addr

	// Behave tells what a container's main process does. Nil means Script.
	Behave func(Process) Behavior

	// Exec tells what a command run inside a container does: its output, and an *runtime.ExitError for a code other
	// than zero. It may block; its context ends with the call or the container. Nil means that Script is asked, and
	// what it leaves running is taken to succeed at once. ExecSync reports a gRPC status error as a failure of the runtime, and
	// any other error as exit code 1.
	Exec func(ctx context.Context, process Process) (stdout, stderr []byte, err error)

	// Forward serves a forwarded port; nil means that nobody listens: Unavailable.
	Forward func(ctx context.Context, pod string, port int32, stream io.ReadWriteCloser) error

	// Fault is asked before each call. Nil means no faults; SetFault changes it later.
	Fault func(Call) Fault

	// PullTime is how long pulling an image takes; zero means none.
	PullTime time.Duration

	// MissingImages are image names that can't be pulled.
	MissingImages []string
}

// Process identifies the container whose [Behavior] is chosen.
type Process = fakeprocess.Process

// Behavior is what a container's main process does. The zero value runs until it is stopped, and exits on SIGTERM.
type Behavior = fakeprocess.Behavior

// Call names a call that a Fault may spoil.
type Call struct {
	// Method is CRI's name: RunPodSandbox, StopContainer, ...
	Method string
	// Sandbox and Container are ids, empty where the call has none.
	Sandbox, Container string
}

// Fault is what happens to a call. The zero value is none.
type Fault struct {
	// Delay makes the call wait first.
	Delay time.Duration
	// Hang makes it wait until its context ends, and do nothing.
	Hang bool
	// Err makes it fail and do nothing.
	Err error
	// Lie makes it fail with this error after it has been done.
	Lie error
}
