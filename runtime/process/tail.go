package process

import (
	"io"
	"time"
)

// maxPipeBytes is the largest capacity of a pipe or a terminal.
const maxPipeBytes = 1 << 20

// tail reads the output of a command to its end, however slowly it is called. A process that the command left running may hold the output
// open. So after the exit, tail stops once it has waited drainTime in total, or has run that long and read more than the command can have
// left.
type tail struct {
	output io.Reader
	exited <-chan struct{}

	// Since the first call after the exit.
	begun  time.Time
	waited time.Duration
	bytes  int
}

func newTail(output io.Reader, exited <-chan struct{}) *tail {
	return &tail{output: output, exited: exited}
}

func (t *tail) Read(p []byte) (int, error) {
	select {
	case <-t.exited:
	default:
		return t.output.Read(p)
	}
	now := time.Now()
	if t.begun.IsZero() {
		t.begun = now
	}
	if t.bytes >= maxPipeBytes && now.Sub(t.begun) >= drainTime {
		return 0, io.EOF
	}
	if file, ok := t.output.(interface{ SetReadDeadline(time.Time) error }); ok {
		_ = file.SetReadDeadline(now.Add(drainTime - t.waited))
	}
	n, err := t.output.Read(p)
	t.waited += time.Since(now)
	t.bytes += n
	return n, err
}

func (r terminalReader) SetReadDeadline(at time.Time) error { return r.f.SetReadDeadline(at) }
