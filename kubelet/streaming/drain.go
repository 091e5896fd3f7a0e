package streaming

import (
	"context"
	"io"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"
)

// drainTime is how long a command may keep running without reading the input of a client that has closed its WebSocket cleanly. Before v5,
// that is the only way to end standard input, so clients that copy a file close right after its last byte.
const drainTime = time.Minute

// drain cancels a command whose client has left, once the command has read no input for drainTime.
type drain struct {
	timer *time.Timer
	begun atomic.Bool
}

func newDrain(cancel context.CancelFunc) *drain {
	d := &drain{timer: time.AfterFunc(drainTime, cancel)}
	d.timer.Stop()
	return d
}

func (d *drain) begin() {
	if !d.begun.Swap(true) {
		d.timer.Reset(drainTime)
	}
}

// await waits until the command's context is canceled, if readErr means that the client sent a close frame.
func (d *drain) await(ctx context.Context, readErr error) {
	if websocket.CloseStatus(readErr) != -1 {
		d.begin()
		<-ctx.Done()
	}
}

func (d *drain) stop() { d.timer.Stop() }

// drainReader is input that postpones a drain's timeout when it is read.
type drainReader struct {
	input io.Reader
	drain *drain
}

func (r drainReader) Read(p []byte) (int, error) {
	n, err := r.input.Read(p)
	if n > 0 && r.drain.begun.Load() {
		r.drain.timer.Reset(drainTime)
	}
	return n, err
}
