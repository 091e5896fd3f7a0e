package process

import (
	"syscall"
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/host/confinement"
)

func isUnit(config *runtimeapi.PodSandboxConfig) bool {
	return config.Annotations[confinement.UnitAnnotation] == "true"
}

// sendStopSignal asks the container to exit. A unit's signal may mean something else to its children, as SIGINT does in PostgreSQL.
func (c *container) sendStopSignal(main *launched) {
	if isUnit(c.s.config) {
		main.signal(c.config.StopSignal)
	} else {
		c.s.host.signal(main, stopSignal(c.config.StopSignal))
	}
}

// stopRemaining gives the processes that a unit's main process has left SIGTERM and the rest of the grace period, if it is being stopped.
func (c *container) stopRemaining(main *launched) {
	if !isUnit(c.s.config) || c.graceLeft() <= 0 {
		return
	}
	c.s.host.signalAll(c.id, main, syscall.SIGTERM)
	// It takes two searches to be sure: one can miss a child whose parent exits meanwhile.
	for pause, empty := pollTime, 0; empty < 2 && c.graceLeft() > 0; {
		if !c.s.host.signalAll(c.id, main, 0) {
			empty++
			continue
		}
		time.Sleep(pause)
		pause, empty = min(2*pause, 100*time.Millisecond), 0
	}
}

// graceLeft is not positive unless the container is being stopped.
func (c *container) graceLeft() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Until(c.killAt)
}
