package fakeprocess

import (
	"net/netip"
	"time"

	"github.com/keelson-dev/keelson/internal/private"
)

// Process holds the properties by which a behavior is chosen.
type Process struct {
	Pod       string // namespace/name
	Container string // the container's name in the pod
	Attempt   uint32 // restarts so far
	Image     string
	Command   []string // command and args, concatenated
	Env       map[string]string
	Address   netip.Addr

	WorkingDir string // empty means the image's; only runtimetest.Runtime sets it
}

// Behavior describes a container's main process. The zero value runs until it is stopped, and exits on SIGTERM.
type Behavior struct {
	// Exits specifies that the process exits by itself with Code, once it has run for After.
	Exits bool
	After time.Duration
	Code  int32

	// StopTime is how long the process takes to exit after SIGTERM, if that is less than the grace period. TermCode is its exit code then,
	// and zero means zero. With IgnoreTerm, it runs until it is killed.
	StopTime   time.Duration
	TermCode   int32
	IgnoreTerm bool

	// StartError makes StartContainer fail with this text, as a missing executable does.
	StartError string

	// Stdout and Stderr are written to the log at the start.
	Stdout, Stderr string

	// OOMKilled makes a process that has Exits set exit with the reason OOMKilled, and with the code 137 if Code is zero.
	OOMKilled bool

	// CPU and PeakMemoryBytes are the values that ContainerUsage returns once the process has started.
	CPU             time.Duration
	PeakMemoryBytes int64

	// LastWords are written at the start to the file that the kubelet mounts for the container's termination message.
	LastWords string

	privateBehavior
}

type privateBehavior = private.Fields[struct {
	// Tick is written to the log every TickEvery while the process runs, followed by a space and a number that counts from 1.
	// Hidden: only Keelson's own tests of log handling need it.
	Tick string

	// TickEvery is the interval of Tick, and hidden with it.
	TickEvery time.Duration

	// ExitStdout is written to the log just before the process exits, unless its code is 137.
	// Hidden: as Tick is.
	ExitStdout string
}]
