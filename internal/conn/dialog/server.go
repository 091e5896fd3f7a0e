package dialog

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"
)

// MediaType is the ContentType of a kind.Handler whose Post returns a *Server.
const MediaType = "application/vnd.keelson.dialog"

const (
	noticePrefix = "!"
	maxLine      = 4 << 10
	closeTimeout = time.Second // for the client to read the rest of a dialog that has ended
)

// ErrNoMessage means that a request did not begin with a message.
var ErrNoMessage = errors.New("want a line of at most 4 KiB in the request's body")

// Server is the server's side of one dialog.
type Server struct {
	// Respond returns the response to a message. It must not be empty, or contain a newline.
	Respond func(ctx context.Context, message []byte) ([]byte, error)

	// Opened is called after the first response, and the function that it returns is called when the dialog has ended.
	Opened func() (ended func())

	// Timeout ends the dialog when no message has arrived for this long.
	Timeout time.Duration

	// Once ends the dialog after its first response, without calling Opened.
	Once bool

	writer  http.ResponseWriter
	writing chan struct{} // has a token during a write, and permanently after Serve
	done    <-chan struct{}
	cancel  context.CancelFunc

	mu      sync.Mutex
	pending []string // the signals and notices that are being sent
}

// Read fails. It exists so that a kind.Handler can return a Server as its response.
func (*Server) Read([]byte) (int, error) { return 0, errors.New("a dialog needs an HTTP connection") }

// Close does nothing, since only Serve holds resources.
func (*Server) Close() error { return nil }

// Serve responds to messages until the client leaves, a message fails, or ctx is canceled. If it returns an error, it has written nothing.
func (s *Server) Serve(ctx context.Context, w http.ResponseWriter, body io.Reader) error {
	ctx, s.cancel = context.WithCancel(ctx)
	s.writer, s.writing, s.done = w, make(chan struct{}, 1), ctx.Done()
	interrupted := interruptOnCancel(ctx, w)
	silence := time.AfterFunc(s.Timeout, s.cancel)
	defer func() {
		silence.Stop()
		s.cancel()
		<-interrupted
		s.writing <- struct{}{}
	}()

	lines := newScanner(body)
	if !lines.Scan() {
		return errors.Join(ErrNoMessage, ctx.Err())
	}
	response, err := s.Respond(ctx, lines.Bytes())
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return err
	}
	w.Header().Set("Content-Type", MediaType)
	if s.send(response); s.Once {
		return nil
	}
	defer s.Opened()()
	for lines.Scan() && ctx.Err() == nil {
		silence.Reset(s.Timeout)
		if response, err = s.Respond(ctx, lines.Bytes()); err != nil {
			break
		}
		s.write(response)
	}
	return nil
}

// interruptOnCancel replaces a request's deadlines with ctx. The handler must not return until the result is closed.
func interruptOnCancel(ctx context.Context, w http.ResponseWriter) <-chan struct{} {
	control, interrupted := http.NewResponseController(w), make(chan struct{})
	_ = control.EnableFullDuplex()           // only HTTP/1 needs it
	_ = control.SetReadDeadline(time.Time{}) // without deadlines, the next message ends the dialog
	_ = control.SetWriteDeadline(time.Time{})
	context.AfterFunc(ctx, func() {
		defer close(interrupted)
		_ = control.SetReadDeadline(time.Now().Add(-time.Second))
		_ = control.SetWriteDeadline(time.Now().Add(closeTimeout))
	})
	return interrupted
}

// Signal sends a signal in the background, unless one is being sent. It may be called once Opened has been called.
func (s *Server) Signal() { s.post("") }

// Notify is Signal for a notice, which must not contain a newline. Different notices may arrive in any order.
func (s *Server) Notify(notice string) { s.post(noticePrefix + notice) }

func (s *Server) post(line string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Contains(s.pending, line) {
		return
	}
	s.pending = append(s.pending, line)
	go func() {
		s.write([]byte(line))
		s.mu.Lock()
		defer s.mu.Unlock()
		s.pending = slices.DeleteFunc(s.pending, func(other string) bool { return other == line })
	}()
}

// End makes Serve return. It may be called once Opened has been called.
func (s *Server) End() { s.cancel() }

// write is send for concurrent callers.
func (s *Server) write(line []byte) {
	select {
	case s.writing <- struct{}{}:
	case <-s.done:
		return
	}
	defer func() { <-s.writing }()
	s.send(line)
}

// send sends a line, and ends the dialog if that fails.
func (s *Server) send(line []byte) {
	if _, err := s.writer.Write(append(line, '\n')); err != nil || http.NewResponseController(s.writer).Flush() != nil {
		s.cancel()
	}
}

func newScanner(r io.Reader) *bufio.Scanner {
	lines := bufio.NewScanner(r)
	lines.Buffer(make([]byte, 256), maxLine)
	lines.Split(func(data []byte, _ bool) (int, []byte, error) {
		return bufio.ScanLines(data, false) // a line that a broken connection has cut off does not count
	})
	return lines
}
