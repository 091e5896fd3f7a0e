package duplex

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

const (
	// keepAlive is the interval of the frames that keep a quiet dial open. They also reveal that the client has left while unread input
	// hides the end of the stream.
	keepAlive = 15 * time.Second

	// dialBuffer lets a frame fit in one TLS record.
	dialBuffer = 16<<10 - headLength
)

// DialServer has the options of the agent's end of one dial. The zero value works.
type DialServer struct {
	// Guarded sends the Guarded frame. The caller must then cancel the request when the unit is claimed.
	Guarded bool

	// Draining is closed to send the Draining frame. It may be nil.
	Draining <-chan struct{}

	// LongLived is called for the first LongLived frame, on the goroutine of Serve. It may be nil.
	LongLived func()
}

// Serve is the agent's end of a dial. It accepts the stream and joins it with a unit's connection, until the client ends it or the
// request is canceled. It closes unit, with a reset unless the client has closed its side.
func (s DialServer) Serve(w http.ResponseWriter, r *http.Request, unit net.Conn) {
	stream, err := Accept(w)
	if err != nil {
		reset(unit)
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer CloseOnCancel(ctx, stream)()
	context.AfterFunc(ctx, func() { _ = unit.SetDeadline(time.Unix(1, 0)) })
	sender, unwritable := NewSender(stream), make(chan error, 1)
	if s.Guarded {
		_ = sender.Send(Guarded, nil) // if it fails, so does the first read of the stream
	}
	running.Go(func() { sendOutput(ctx, sender, unit, unwritable) })
	running.Go(func() {
		defer cancel()
		sendSignals(ctx, sender, s.Draining)
	})
	if s.receiveInput(stream, sender, unit, unwritable) {
		_ = unit.Close()
	} else {
		reset(unit) // the unit must not mistake partial input for complete input
	}
}

// sendSignals sends KeepAlive and Draining frames, until that fails or ctx is canceled.
func sendSignals(ctx context.Context, sender *Sender, draining <-chan struct{}) {
	for ticks := time.Tick(keepAlive); ; {
		channel := KeepAlive
		select {
		case <-ctx.Done():
			return
		case <-draining:
			channel, draining = Draining, nil
		case <-ticks:
		}
		if sender.Send(channel, nil) != nil {
			return
		}
	}
}

// sendOutput sends the unit's output, and then reports if its connection is reset.
func sendOutput(ctx context.Context, sender *Sender, unit net.Conn, unwritable <-chan error) {
	frame := make([]byte, headLength+dialBuffer)
	var err error
	for err == nil {
		var n int
		n, err = unit.Read(frame[headLength:])
		if n > 0 && sender.sendInPlace(Stdout, frame[:headLength+n]) != nil {
			return
		}
	}
	if errors.Is(err, io.EOF) {
		_ = sender.Send(Stdout, nil) // if it fails, so does the next read of the stream
		select {
		case err = <-unwritable:
		case <-ctx.Done():
		}
	}
	if ctx.Err() == nil {
		_ = sender.SendJSON(Exit, Result{Error: err.Error()})
	}
}

// receiveInput passes the client's bytes to the unit until the stream ends, and reports whether they were complete.
func (s DialServer) receiveInput(stream io.Reader, sender *Sender, unit net.Conn, unwritable chan<- error) (complete bool) {
	for failed := false; ; {
		channel, data, err := ReadFrame(stream)
		switch {
		case err != nil:
			return complete && !failed
		case channel == LongLived && s.LongLived != nil:
			s.LongLived()
			s.LongLived = nil
		case channel != Stdin || complete:
		case len(data) == 0:
			complete = true
			if half, ok := unit.(interface{ CloseWrite() error }); ok && !failed {
				_ = half.CloseWrite() // fails if the unit has gone, which its output shows
			}
			_ = sender.Send(Stdin, nil)
		case !failed: // otherwise input is discarded, since the unit's last output may still be on its way
			if _, err := unit.Write(data); err != nil {
				failed = true
				unwritable <- err
			}
		}
	}
}

// reset closes a connection so that its peer gets an error.
func reset(conn net.Conn) {
	if tcp, ok := conn.(interface{ SetLinger(seconds int) error }); ok {
		_ = tcp.SetLinger(0)
	}
	_ = conn.Close()
}
