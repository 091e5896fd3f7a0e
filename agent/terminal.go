package agent

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"sync"

	"github.com/creack/pty"
)

// runOnTerminal is Run with a pseudo-terminal, which merges stderr into stdout.
func (e *Exec) runOnTerminal(cmd *exec.Cmd) error {
	terminal, err := pty.StartWithSize(cmd, &pty.Winsize{Cols: 80, Rows: 24})
	if err != nil {
		return fmt.Errorf("start the command on a terminal: %w", err)
	}
	defer func() { _ = terminal.Close() }()
	var resizing sync.WaitGroup
	defer resizing.Wait()
	ctx, cancel := context.WithCancel(e.Request.Context())
	defer cancel()
	defer context.AfterFunc(e.lifetime, func() { signalGroup(cmd.Process, true) })()
	resizing.Go(func() {
		for size, err := e.NextSize(ctx); err == nil; size, err = e.NextSize(ctx) {
			_ = pty.Setsize(terminal, &pty.Winsize{Cols: size.Width, Rows: size.Height}) // the command works without it
		}
	})
	go func() {
		const endOfFile = "\x04"
		if _, err := io.Copy(terminal, e.Stdin); err == nil {
			_, _ = io.WriteString(terminal, endOfFile+endOfFile) // the first may only end a line
		}
	}()
	copied := make(chan struct{})
	go func() {
		defer close(copied)
		_, _ = io.Copy(e.Stdout, terminal) // fails when the last process has closed the terminal
	}()
	select {
	case <-copied:
	case <-ctx.Done():
	}
	return cmd.Wait()
}
