package agent

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"

	"github.com/creack/pty"

	"github.com/keelson-dev/keelson/internal/unit/proctree"
)

// runOnTerminal is Run with a pseudo-terminal, which merges stderr into stdout.
func (e *Exec) runOnTerminal(cmd *exec.Cmd) error {
	var terminal *os.File
	var attached sync.WaitGroup
	exited, exit := context.WithCancel(context.Background())
	start := func(cmd *exec.Cmd) (err error) {
		if terminal, err = pty.StartWithSize(cmd, &pty.Winsize{Cols: 80, Rows: 24}); err != nil {
			return fmt.Errorf("start the command on a terminal: %w", err)
		}
		terminal = withDeadlines(terminal)
		attached.Go(func() { copyUntil(exited, lossyWriter{e.Stdout}, terminal) })
		attached.Go(func() { e.resize(exited, terminal) })
		go e.copyInput(terminal)
		return nil
	}
	err := e.processes.Run(e.lifetime, cmd, proctree.Options{Start: start, KeepGroup: true, Hangup: true})
	exit()
	attached.Wait()
	if terminal != nil {
		_ = terminal.Close()
	}
	return err
}

func (e *Exec) resize(ctx context.Context, terminal *os.File) {
	for size, err := e.NextSize(ctx); err == nil; size, err = e.NextSize(ctx) {
		_ = pty.Setsize(terminal, &pty.Winsize{Cols: size.Width, Rows: size.Height}) // the command works without it
	}
}

func (e *Exec) copyInput(terminal *os.File) {
	const endOfFile = "\x04"
	if _, err := io.Copy(terminal, e.Stdin); err == nil {
		_, _ = io.WriteString(terminal, endOfFile+endOfFile) // the first may only end a line
	}
}
