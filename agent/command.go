package agent

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"runtime"
	"time"
)

// RunCommand runs a process, by default in Dir and with its output in Log. Create cmd with exec.Command, without a context.
//
// When ctx is canceled, the process group gets SIGTERM, and SIGKILL after the grace period. What is left of the group when the process
// exits is killed. On Linux the process, but not its children, is also killed when the agent's process dies.
// On Windows it is killed at once.
func (t *Task[U]) RunCommand(ctx context.Context, cmd *exec.Cmd) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if cmd.Dir == "" {
		cmd.Dir = t.Dir
	}
	output, input, err := os.Pipe() // with a file, cmd.Wait does not wait for children that have inherited it
	if err != nil {
		return err
	}
	if cmd.Stdout == nil {
		cmd.Stdout = input
	}
	if cmd.Stderr == nil {
		cmd.Stderr = input
	}
	copied := make(chan struct{})
	exited := make(chan struct{})
	go func() {
		defer close(copied)
		copyOutput(t.Log, output, exited)
	}()
	err = runProcess(ctx, cmd, t.attempt.worker.policy.GracePeriod())
	close(exited)
	_ = input.Close()
	if output.SetReadDeadline(time.Now().Add(outputTimeout)) != nil { // pipes have no deadlines on Windows
		defer time.AfterFunc(outputTimeout, func() { _ = output.Close() }).Stop()
	}
	<-copied
	_ = output.Close()
	return err
}

// After a process has exited, a daemon that has left its group may still hold the pipe. What the process wrote is then in the pipe's
// buffer, so copying stops when the pipe stays empty or a whole buffer has been read.
const (
	outputTimeout = time.Second
	maxPipeBytes  = 1 << 20
)

func copyOutput(to io.Writer, pipe *os.File, exited <-chan struct{}) {
	buffer := make([]byte, 32<<10)
	for last := false; !last; {
		select {
		case <-exited:
			buffer, last = make([]byte, maxPipeBytes), true
			_ = pipe.SetReadDeadline(time.Now().Add(outputTimeout))
		default:
		}
		n, err := pipe.Read(buffer)
		_, _ = to.Write(buffer[:n])
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
	}
}

func runProcess(ctx context.Context, cmd *exec.Cmd, grace time.Duration) error {
	runtime.LockOSThread() // Linux sends the parent-death signal when the starting thread exits
	defer runtime.UnlockOSThread()
	isolate(cmd)
	cmd.WaitDelay = cmp.Or(cmd.WaitDelay, grace) // a child may hold the pipe to a writer of the caller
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
