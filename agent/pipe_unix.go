//go:build unix

package agent

import (
	"context"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// lateOutput is how long output is awaited after an exit, such as from a tee in the background.
const lateOutput = 200 * time.Millisecond

// copyUntil copies from a pipe or a terminal until EOF, or until shortly after exited is canceled. In that case it also copies the data
// that is still buffered.
func copyUntil(exited context.Context, to lossyWriter, from *os.File) {
	limited := make(chan struct{})
	stop := context.AfterFunc(exited, func() {
		defer close(limited)
		_ = from.SetReadDeadline(time.Now().Add(lateOutput))
	})
	_, err := io.Copy(to, from)
	if !stop() {
		<-limited
		_ = from.SetReadDeadline(time.Time{})
	}
	raw, closed := from.SyscallConn()
	if err == nil || closed != nil {
		return
	}
	buffer := make([]byte, 32<<10)
	_ = raw.Control(func(fd uintptr) {
		for left := maxPipeBytes; left > 0; { // a daemon may keep writing
			n, _ := unix.Read(int(fd), buffer) // does not block
			if n <= 0 {
				return
			}
			left -= n
			_, _ = to.Write(buffer[:n])
		}
	})
}

func interruptRead(pipe *os.File, _ <-chan struct{}) {
	if pipe.SetReadDeadline(time.Now()) != nil {
		_ = pipe.Close()
	}
}

// withDeadlines replaces a terminal, which package pty has put into blocking mode, with one whose reads can be interrupted.
func withDeadlines(terminal *os.File) *os.File {
	fd, err := unix.FcntlInt(terminal.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return terminal
	}
	_ = terminal.Close()
	_ = unix.SetNonblock(fd, true) // fails only for a closed descriptor
	return os.NewFile(uintptr(fd), terminal.Name())
}
