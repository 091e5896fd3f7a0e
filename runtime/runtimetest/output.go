package runtimetest

import (
	"fmt"
	"time"

	"github.com/keelson-dev/keelson/internal/private"
)

// scheduleTick arranges for line n of Behavior.Tick. The caller holds mu.
func (r *Runtime) scheduleTick(c *container, n int) {
	output := private.Of(&c.behavior)
	if output.TickEvery <= 0 || c.status.State != running || r.closed {
		return
	}
	line := fmt.Sprintf("%s %d\n", output.Tick, n)
	c.tick = time.AfterFunc(output.TickEvery, func() {
		_ = c.log(Behavior{Stdout: line}) // a process does not notice that its log is lost
		r.mu.Lock()
		defer r.mu.Unlock()
		r.scheduleTick(c, n+1)
	})
}

// logExit writes Behavior.ExitStdout if the container is running.
func (r *Runtime) logExit(c *container) {
	r.mu.Lock()
	text, alive := private.Of(&c.behavior).ExitStdout, c.status.State == running
	r.mu.Unlock()
	if alive && text != "" {
		c.exitLog.Do(func() { _ = c.log(Behavior{Stdout: text}) })
	}
}
