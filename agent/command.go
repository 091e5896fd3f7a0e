package agent

import (
	"cmp"
	"context"
	"errors"
	"os/exec"
	"runtime"
	"time"
)

// RunCommand runs a process, by default in Dir and with its output in Log. Create cmd with exec.Command, without a context.
//
// When ctx is canceled, the process group gets SIGTERM, and SIGKILL after the grace period. What is left of the group when the process
// exits is killed. On Linux the process, but not its children, is also killed when the agent's process dies.
// On Windows it is killed at once.
//
// RunCommand returns after all of the process's output has been written, however slow cmd.Stdout and cmd.Stderr are. It does not wait for
// a daemon that has inherited them.
func (t *Task[U]) RunCommand(ctx context.Context, cmd *exec.Cmd) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if cmd.Dir == "" {
		cmd.Dir = t.Dir
	}
	outputs := newOutputs()
	err := outputs.redirect(cmd, t.Log)
	if err == nil {
		err = runProcess(ctx, cmd, t.attempt.worker.policy.GracePeriod())
	}
	return cmp.Or(err, outputs.finish())
}

func runProcess(ctx context.Context, cmd *exec.Cmd, grace time.Duration) error {
	runtime.LockOSThread() // Linux sends the parent-death signal when the starting thread exits
	defer runtime.UnlockOSThread()
	isolate(cmd)
	cmd.WaitDelay = cmp.Or(cmd.WaitDelay, grace) // a child may hold the pipe from cmd.Stdin
	if err := cmd.Start(); err != nil {
		return err
	}
	defer signalGroup(cmd.Process, true)
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	select {
	case err := <-exited:
		if errors.Is(err, exec.ErrWaitDelay) {
			return nil
		}
		return err
	case <-ctx.Done():
		signalGroup(cmd.Process, false)
	}
	kill := time.AfterFunc(grace, func() { signalGroup(cmd.Process, true) })
	defer kill.Stop()
	return <-exited
}
