package agent

import (
	"context"
	"os"
	"time"

	"golang.org/x/sys/windows"
)

func copyUntil(exited context.Context, to lossyWriter, from *os.File) {
	_ = copyOutput(exited, to, from) // only a writer can fail
}

// interruptRead keeps canceling the pipe's read until the read has returned, since it may not have begun yet. Pipes have no deadlines, and
// closing this one would fail the writes of a daemon.
func interruptRead(pipe *os.File, returned <-chan struct{}) {
	raw, err := pipe.SyscallConn()
	for err == nil {
		err = raw.Control(func(handle uintptr) { _ = windows.CancelIoEx(windows.Handle(handle), nil) })
		select {
		case <-returned:
			return
		case <-time.After(10 * time.Millisecond):
		}
	}
}

func withDeadlines(terminal *os.File) *os.File { return terminal }
