package datacopy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	progressInterval  = 200 * time.Millisecond
	keepAliveInterval = maxSilence / 6

	maxNote = 4 << 10 // fits in a frame, also as JSON
)

var errCallerLeft = errors.New("its caller has left, or does not respond")

// ServeMove drives a move on a member, with a client of the caller. Closing the result cancels the move.
func (p Pool) ServeMove(ctx context.Context, request agentapi.MoveRequest, input io.Reader) io.ReadCloser {
	ctx, fail := context.WithCancelCause(ctx)
	output, sent := io.Pipe()
	c := &caller{out: duplex.NewSender(sent), fail: fail, continued: make(chan struct{}, 1)}
	c.progress.From, c.progress.To = request.From, request.To
	go c.receive(input)
	go c.keepAlive(ctx)
	go func() {
		defer fail(nil)
		defer duplex.CloseOnCancel(ctx, sent)()
		moved, err := (&driver{Pool: p, request: request, caller: c}).run(ctx)
		result := agentapi.ArchiveResult{Moved: moved}
		if err != nil {
			result.Error = fmt.Sprintf("%.*s", maxNote, err)
		}
		c.send(duplex.Exit, result)
		<-ctx.Done() // closing first could discard output that the caller has yet to read
	}()
	return moveOutput{PipeReader: output, fail: fail}
}

// moveOutput has the frames for the caller.
type moveOutput struct {
	*io.PipeReader
	fail context.CancelCauseFunc
}

// Close implements io.Closer.
func (o moveOutput) Close() error {
	o.fail(errCallerLeft)
	return o.PipeReader.Close()
}

// caller is the driver's view of the client that has asked for a move. A client that stalls cancels the move, so that the unit starts
// again.
type caller struct {
	out       *duplex.Sender
	fail      context.CancelCauseFunc
	continued chan struct{}

	// The driver's goroutine owns these.
	progress MoveProgress
	lastNote string
	reported time.Time
}

func (c *caller) receive(input io.Reader) {
	defer c.fail(errCallerLeft)
	for {
		if _, _, err := duplex.ReadFrame(input); err != nil {
			return
		}
		rungroup.Notify(c.continued)
	}
}

func (c *caller) keepAlive(ctx context.Context) {
	for rungroup.Sleep(ctx, keepAliveInterval) {
		_ = c.out.Send(duplex.KeepAlive, nil) // it fails only after ctx is canceled
	}
}

// limitStall cancels the move unless the result is stopped within maxSilence.
func (c *caller) limitStall() *time.Timer {
	return time.AfterFunc(maxSilence, func() { c.fail(errCallerLeft) })
}

func (c *caller) send(channel byte, value any) {
	defer c.limitStall().Stop()
	_ = c.out.SendJSON(channel, value) // it fails only after the move is canceled
}

// enter reports a step, and waits until the caller has seen it.
func (c *caller) enter(ctx context.Context, step string) error {
	defer c.limitStall().Stop()
	c.progress.Step = step
	c.send(agentapi.StepFrame, c.progress)
	return awaitClosed(ctx, c.continued)
}

// update reports a change, unless one was reported within progressInterval.
func (c *caller) update(change func(*MoveProgress)) {
	if change(&c.progress); time.Since(c.reported) >= progressInterval {
		c.reported = time.Now()
		c.send(agentapi.ProgressFrame, c.progress)
	}
}

// note reports a text once.
func (c *caller) note(text string) {
	if text != "" && text != c.lastNote {
		progress := c.progress
		progress.Note = fmt.Sprintf("%.*s", maxNote, text)
		c.send(agentapi.ProgressFrame, progress)
	}
	c.lastNote = text
}
