package hostnet

import (
	"context"
	"runtime"
	"time"
)

// intakeTimeout is shorter than clients' timeouts, so that the connections that are admitted under an overload are still wanted.
const intakeTimeout = 4 * time.Second

// Intake admits new connections no faster than the process gets through its other work. Go has no priorities, so thousands of concurrent
// TLS handshakes would otherwise delay Raft and heartbeats by seconds, and the resulting timeouts would cause further connections.
//
// A few connections at a time pass through the scheduler's global run queue. With idle CPUs that takes no time, and unlike a
// limit on open handshakes, it does not depend on slow or silent peers.
type Intake struct{ turns chan struct{} }

// NewIntake returns an Intake, which is safe for concurrent use.
func NewIntake() Intake { return Intake{turns: make(chan struct{}, runtime.GOMAXPROCS(0))} }

// Admit waits for a connection's turn. It reports false if the process is overloaded, or ctx is canceled first.
func (in Intake) Admit(ctx context.Context) bool {
	select {
	case in.turns <- struct{}{}:
		runtime.Gosched()
		<-in.turns
		return true
	case <-ctx.Done():
	case <-time.After(intakeTimeout):
	}
	return false
}
