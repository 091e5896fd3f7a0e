package driver

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

// killTimeout limits each Kill that follows a failed Wait.
const killTimeout = 30 * time.Second

// kill calls Task.Kill. A task that no longer exists counts as killed.
func (t *task) kill(ctx context.Context) error {
	err := t.Kill(ctx)
	gone := errors.Is(err, ErrNotFound) || errors.Is(err, os.ErrProcessDone) || errors.Is(err, syscall.ESRCH)
	if err != nil && !gone {
		return err
	}
	t.markDead()
	return nil
}

// killLost kills a task whose Wait has failed, so that it does not run alongside its replacement. It reports false if the runtime has
// closed first. Until then the container's state is unknown, so the kubelet neither replaces nor removes it. The kubelet tries to stop it
// instead, and shows the error of that on the pod.
func (r *Runtime) killLost(p *pod, id string, t *task) (killed bool) {
	attempt := func() bool {
		ctx, cancel := context.WithTimeout(r.life, killTimeout)
		defer cancel()
		err := t.kill(ctx)
		if err == nil || t.dead.Err() != nil {
			return true
		}
		if !t.lost.Swap(true) {
			r.config.Logger.Warn("a task may still be running: Wait and Kill failed; retrying", zap.String("container", id), zap.Error(err))
			r.note(p, id, noEvent, func(next *podRecord) {
				next.container(id).lost = true
				next.container(id).Message = fmt.Sprintf("its task may still be running, because it cannot be killed: %v", err)
			})
		}
		return false
	}

	// Each failed Wait is followed by a Kill, even after an earlier one. A Kill by stop ends the retries.
	if !attempt() {
		retrying, cancel := context.WithCancel(r.life)
		defer cancel()
		defer context.AfterFunc(t.dead, cancel)()
		rungroup.Retry(retrying, attempt)
	}
	return t.dead.Err() != nil
}
