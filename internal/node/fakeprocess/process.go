package fakeprocess

import (
	"net/netip"
	"time"

	"github.com/keelson-dev/keelson/internal/private"
)

// Process is what a behavior is chosen by.
type Process struct {
	Pod       string // namespace/name
	Container string // name in the pod
	Attempt   uint32 // restarts so far
	Image     string
	Command   []string // command and args in one
	Env       map[string]string
	Address   netip.Addr
}

// Behavior is what a container's main process does. The zero value runs until it is stopped, and ends on SIGTERM.
type Behavior struct {
	// Exits says that the process ends by itself: after After, with Code.
	Exits bool
	After time.Duration
	Code  int32

	// StopTime is how long it takes to end after SIGTERM, if less than the grace; TermCode is its code then, where zero
	// means zero. IgnoreTerm waits for the kill.
	StopTime   time.Duration
	TermCode   int32
	IgnoreTerm bool

	// StartError makes StartContainer fail with this text, as a missing executable does.
	StartError string

	// Stdout and Stderr are written to the log at the start.
	Stdout, Stderr string

	// OOMKilled makes a process that Exits do so with the reason OOMKilled, and with the code 137 if Code is zero.
	OOMKilled bool

	// CPU and PeakMemoryBytes are what ContainerUsage returns once the process has started.
	CPU             time.Duration
	PeakMemoryBytes int64

	// LastWords are written at the start to the file that the node agent mounts for the container's termination message.
	LastWords string

	privateBehavior
}

type privateBehavior = private.Fields[struct {
	// Tick is written to the log every TickEvery while the process runs, followed by a space and a number that counts from 1.
	Tick      string
	TickEvery time.Duration

	// ExitStdout is written to the log just before the process exits, unless its code is 137.
	ExitStdout string
}]
