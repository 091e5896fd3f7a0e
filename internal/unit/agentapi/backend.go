package agentapi

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"time"

	"go.uber.org/zap"
)

// Backend runs units outside of the agent's process. Package container implements it, so that package agent links no runtime.
// It is comparable and has no state, since the runners of an agent share it and tests reuse it.
type Backend interface {
	// NewEngine validates the configuration and creates the engine when an agent joins.
	NewEngine(EngineConfig) (Engine, error)
}

// Engine is the state of a Backend in one agent.
type Engine interface {
	// Run begins before the agent's units, and ctx is canceled after they have stopped or were detached.
	Run(ctx context.Context) error

	// Locate returns the network of a started run, and the number in that network of a port that is published as onMachine. It reports
	// false if the run has ended.
	Locate(runID, name string, onMachine uint16) (sandbox Sandbox, number uint16, ok bool)
}

// Sandbox is a run's own network. The zero value stands for the machine's.
type Sandbox struct {
	IP netip.Addr

	// Enter calls a function so that its sockets are created in that network. It is nil if the runtime does not allow that.
	Enter func(func() error) error

	// Isolated means that IP must also be dialed from inside.
	Isolated bool
}

// EngineConfig is the configuration that an agent passes to its Engine.
type EngineConfig struct {
	DataDir string // the agent's, as an absolute path
	Dir     string // for the engine's files; it need not exist
	Logger  *zap.Logger

	// Recorded reports whether a run is to be adopted. The engine removes all others that it is not running.
	Recorded func(runID string) bool

	// Swept is called after each such cleanup, with the runs that could not be stopped. It is not called concurrently.
	Swept func(remaining []string)

	// SetProblem reports why the engine cannot start units. An empty string clears the problem.
	SetProblem func(string)
}

// Run is one call of Runner.Run or Runner.Prepare, as its Backend sees it. It is safe for concurrent use.
type Run interface {
	// ID is unique and a valid file name. An adopted run keeps it.
	ID() string
	Engine() Engine

	// Outlive records on the disk that the run is to continue without the agent.
	Outlive() error

	// Adopted reports whether an earlier process has called Outlive. Runner.Run is then called even if its context is canceled.
	Adopted() bool

	// BindIP returns the IP address at which a new run's ports are published, or "" for all.
	BindIP() string

	// Dial connects to a TCP port at any address where the run may be listening.
	Dial(ctx context.Context, sandbox Sandbox, number uint16) (net.Conn, error)

	// Started starts the timeout and the probes.
	Started()

	// Detached reports whether Runner.Run must return and leave the unit as it is.
	Detached() bool

	// GraceLeft returns how long the unit may take to stop, if it is signaled now.
	GraceLeft() time.Duration

	// Abandon is closed when the agent stops. A run that cannot stop its unit then returns ErrAbandoned.
	Abandon() <-chan struct{}

	// Defer sets a function to call when the result of the run can no longer be lost.
	Defer(cleanup func())

	// SetActivity reports in the unit's status what Runner.Prepare is doing.
	SetActivity(message string)
	SetUsage(cpu time.Duration, peakMemoryBytes int64)

	// AddOOMKills reports that the kernel has killed further processes for lack of memory.
	AddOOMKills(count int64)

	// Masked returns a text without the secrets that the unit's log masks.
	Masked(text string) string

	// MarkLog returns the position of the next output. It reports false if output is being held back or replayed.
	MarkLog() (position int64, ok bool)

	// ReplayLog announces that the output since a mark of an earlier process is written again. Output that the log already has is not
	// duplicated.
	ReplayLog(position int64)
}

var (
	// ErrAbandoned means that a unit may still be running, so that no stop must be reported.
	ErrAbandoned = errors.New("the unit may still be running")

	// ErrInconclusive means that a probe could not be performed, which is not the unit's fault.
	ErrInconclusive = errors.New("the probe could not be performed")

	// ErrLost means that a run was interrupted, as by a reboot, and has no result.
	ErrLost = errors.New("the unit's container was lost")
)

// Failure is an error of Runner.Run with a reason other than Error.
type Failure struct {
	Reason string
	Err    error
}

func (f *Failure) Error() string { return f.Err.Error() }

// Unwrap returns Err.
func (f *Failure) Unwrap() error { return f.Err }

type runKey struct{}

// WithRun returns the context for a function of a Runner that has a Backend.
func WithRun(ctx context.Context, r Run) context.Context { return context.WithValue(ctx, runKey{}, r) }

// RunOf returns the Run of WithRun, or nil.
func RunOf(ctx context.Context) Run {
	r, _ := ctx.Value(runKey{}).(Run)
	return r
}

// Replacement takes the place of a unit's container in a test. The functions of container.Runner find it in their context.
type Replacement struct {
	Runner any // an agent.Runner of the unit's type, with Run and Exec
	Dial   func(ctx context.Context, network, address string) (net.Conn, error)
}

type replacementKey struct{}

// WithReplacement returns the context for a function of a Runner whose Backend was removed.
func WithReplacement(ctx context.Context, r *Replacement) context.Context {
	return context.WithValue(ctx, replacementKey{}, r)
}

// ReplacementOf returns the Replacement of WithReplacement, or nil.
func ReplacementOf(ctx context.Context) *Replacement {
	r, _ := ctx.Value(replacementKey{}).(*Replacement)
	return r
}
