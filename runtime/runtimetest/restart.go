package runtimetest

import (
	"time"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	kruntime "github.com/keelson-dev/keelson/runtime"
)

// Restart simulates a restart of the runtime: event streams break. With forget, the runtime also loses all sandboxes, containers and
// images, and their processes are gone.
func (r *Runtime) Restart(forget bool) {
	r.mu.Lock()
	old := r.feed
	r.feed = &kruntime.Feed{}
	if forget {
		for _, c := range r.containers {
			c.stopTimers()
			if c.status.State == runtimeapi.ContainerState_CONTAINER_RUNNING {
				close(c.exited)
			}
			c.status.State = runtimeapi.ContainerState_CONTAINER_UNKNOWN
		}
		r.pods = noPods()
		clear(r.images)
		clear(r.used)
	}
	r.mu.Unlock()
	old.Close()
}

// Reboot models a reboot of a machine whose runtime keeps its records, as containerd does. Event streams break, containers that
// were running have exited with code 255 and reason Unknown, and no sandbox is ready. Each sandbox holds its address until
// StopPodSandbox is called for it. For a runtime that loses its records, use Restart.
func (r *Runtime) Reboot() {
	r.mu.Lock()
	old := r.feed
	r.feed = &kruntime.Feed{}
	for _, c := range r.containers {
		if c.status.State == running {
			c.stopTimers()
			c.status.State, c.status.FinishedAt, c.status.ExitCode, c.status.Reason = exited, time.Now().UnixNano(), 255, "Unknown"
			close(c.exited)
		}
	}
	for _, s := range r.sandboxes {
		s.ready = false
	}
	r.mu.Unlock()
	old.Close()
}
