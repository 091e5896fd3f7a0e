package proctree

import (
	"fmt"
	"os"
	"syscall"
)

// identity distinguishes a process from a later one with the same PID.
type identity struct {
	PID   int    `json:"pid"`
	Start uint64 `json:"start"` // in the system's own unit
}

// exists reports whether the process is alive or a zombie.
func (id identity) exists() (process, bool) {
	p, ok := inspect(id.PID)
	return p, ok && p.identity == id
}

// process is a process as it was last seen.
type process struct {
	identity
	parent, group, session int
	name                   string
	zombie                 bool

	// opaque is set if this stands for the whole process group of a command that cannot be inspected.
	opaque *command
}

func (p process) String() string { return fmt.Sprintf("%d (%s)", p.PID, p.name) }

func (p process) alive() bool {
	if p.opaque != nil {
		return p.opaque.groupExists()
	}
	now, ok := p.exists()
	return ok && !now.zombie
}

// signal ignores errors: a process that cannot be signaled is reported as a survivor.
func (p process) signal(signal syscall.Signal) {
	if p.opaque != nil {
		p.opaque.signalGroup(signal)
		return
	}
	handle, err := os.FindProcess(p.PID) // a pidfd on Linux, so the PID cannot change its meaning after the check
	if err != nil {
		return
	}
	defer func() { _ = handle.Release() }()
	if p.alive() {
		_ = handle.Signal(signal)
	}
}
