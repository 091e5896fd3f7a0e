package agent

import (
	"context"
	"io"
	"os"

	"github.com/keelson-dev/keelson/internal/proctree"
)

// pipeTo returns a file for a command's output, and ignores the errors of the writers. flush waits for the output of the command, which
// must have exited. The pipe stays open while the unit has processes, or a daemon would die of SIGPIPE, and what follows goes to rest.
func pipeTo(to, rest io.Writer, processes *proctree.Tree) (input *os.File, flush func(), err error) {
	pipe, input, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	exited, exit := context.WithCancel(context.Background())
	flushed := make(chan struct{})
	go func() {
		defer close(flushed)
		copyUntil(exited, lossyWriter{to}, pipe)
	}()
	return input, func() {
		_ = input.Close()
		exit()
		<-flushed
		lingers := processes.Linger(func(gone context.Context) {
			copyUntil(gone, lossyWriter{rest}, pipe)
			_ = pipe.Close()
		})
		if !lingers {
			_ = pipe.Close()
		}
	}, nil
}
