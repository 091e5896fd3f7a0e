package streaming

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/coder/websocket"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/conn/linger"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

// The subprotocols, the preferred one first.
const (
	ProtocolV5 = "v5.channel.k8s.io"
	ProtocolV4 = "v4.channel.k8s.io"
)

// Older ones, which simple clients use, as browsers do. Those with base64 have text alone. Before v4, a failure is told in words, and success not at all.
const (
	protocolV4Text = "v4.base64.channel.k8s.io"
	protocolV1     = "channel.k8s.io"
	protocolV1Text = "base64.channel.k8s.io"
)

// frames are how messages look in a connection's subprotocol.
type frames struct {
	conn *linger.Socket
	text bool // channels are digits, data is base64
}

func (f frames) write(ctx context.Context, channel byte, data []byte) error {
	if !f.text {
		return f.conn.Write(ctx, websocket.MessageBinary, append([]byte{channel}, data...))
	}
	return f.conn.Write(ctx, websocket.MessageText, base64.StdEncoding.AppendEncode([]byte{'0' + channel}, data))
}

// read gives the next message that says something.
func (f frames) read(ctx context.Context) (channel byte, data []byte, err error) {
	for {
		_, message, err := f.conn.Read(ctx)
		if err != nil {
			return 0, nil, err
		}
		if len(message) == 0 {
			continue
		}
		if channel, data = message[0], message[1:]; !f.text {
			return channel, data, nil
		}
		if data, err = base64.StdEncoding.AppendDecode(nil, data); err == nil {
			return channel - '0', data, nil
		}
	}
}

// The channels.
const (
	channelStdin byte = iota
	channelStdout
	channelStderr
	channelError
	channelResize
	channelClose byte = 255
)

const (
	maxMessage = 32 << 20 // from a client, as in Kubernetes' kubelet: the Python client sends each write as one message
	chunk      = 32 << 10 // of output in one message
)

// Options say which streams the client wants.
type Options struct{ Stdin, Stdout, Stderr, TTY bool }

// ParseOptions reads the streams from a node's URL (input, output, error, tty) or the API server's (stdin, stdout, stderr,
// tty). With a terminal there is no separate standard error.
func ParseOptions(r *http.Request) (Options, error) {
	q := r.URL.Query()
	is := func(names ...string) bool {
		for _, n := range names {
			if v := q.Get(n); v == "1" || v == "true" {
				return true
			}
		}
		return false
	}
	o := Options{Stdin: is("input", "stdin"), Stdout: is("output", "stdout"), Stderr: is("error", "stderr"), TTY: is("tty")}
	if o.TTY {
		o.Stderr = false
	}
	if !o.Stdin && !o.Stdout && !o.Stderr {
		return o, errors.New("at least one of input, output and error must be asked for")
	}
	return o, nil
}

// Serve upgrades the request, to a WebSocket or to SPDY, and runs a command with the client's streams until it ends. run's error becomes the outcome
// that the client is told: nil, an exit code (an error with ExitStatus() int), or a message.
func Serve(w http.ResponseWriter, r *http.Request, o Options, run func(ctx context.Context, s kruntime.Streams) error) {
	if IsSPDY(r) {
		serveSPDY(w, r, o, run)
		return
	}
	conn, err := linger.Accept(w, r, ProtocolV5, ProtocolV4, protocolV4Text, protocolV1, protocolV1Text)
	if err != nil {
		return // Accept has answered
	}
	defer conn.CloseNow()
	protocol := conn.Subprotocol()
	if protocol == "" && r.Header.Get("Sec-WebSocket-Protocol") == "" {
		protocol = protocolV1
	}
	if protocol == "" {
		conn.Close(websocket.StatusProtocolError, "want the subprotocol "+ProtocolV5+" or "+ProtocolV4, conn.CloseRead(r.Context()).Done())
		return
	}
	conn.SetReadLimit(maxMessage)
	messages := frames{conn, protocol == protocolV4Text || protocol == protocolV1Text}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()

	// A reader that waits for space in the backlog does not notice that the client is gone, but a writer does.
	giveUp := newDrain(cancel)
	defer giveUp.stop()

	var streams kruntime.Streams
	in := &input{sizes: make(chan kruntime.TerminalSize, 1)}
	if o.Stdin {
		in.stdin = newBacklog()
		streams.Stdin = drainReader{in.stdin, giveUp}
	}
	if o.Stdout {
		streams.Stdout = lossy{output{ctx, messages, channelStdout}, giveUp.begin}
	}
	if o.Stderr {
		streams.Stderr = lossy{output{ctx, messages, channelStderr}, giveUp.begin}
	}
	if o.TTY {
		streams.TTY, streams.Resize = true, in.resize
	}
	reading := make(chan struct{})
	go func() {
		defer close(reading)
		if err := in.read(ctx, messages); in.received && !o.TTY {
			giveUp.await(ctx, err)
		}
		cancel() // the client has gone
	}()
	outcome := statusOf(run(ctx, streams))
	if in.stdin != nil {
		in.stdin.end()
	}
	message, err := json.Marshal(outcome)
	if protocol == protocolV1 || protocol == protocolV1Text {
		message = []byte(outcome.Message)
	}
	if err == nil {
		_, _ = output{ctx, messages, channelError}.Write(message)
	}
	conn.Close(websocket.StatusNormalClosure, "", reading)
	cancel()
	<-reading
}

// input is what comes from the client.
type input struct {
	stdin *backlog // nil when not asked for
	sizes chan kruntime.TerminalSize

	received bool // the client has sent standard input
}

// read takes messages until the connection ends, and returns why it did.
func (in *input) read(ctx context.Context, messages frames) error {
	defer func() {
		if in.stdin != nil {
			in.stdin.end()
		}
	}()
	for {
		channel, data, err := messages.read(ctx)
		if err != nil {
			return err
		}
		switch channel {
		case channelStdin:
			if in.stdin != nil && len(data) > 0 {
				in.received = true
				in.stdin.add(data)
			}
		case channelResize:
			var size kruntime.TerminalSize
			if json.Unmarshal(data, &size) == nil {
				in.sized(size)
			}
		case channelClose:
			if in.stdin != nil && len(data) == 1 && data[0] == channelStdin {
				in.stdin.end()
			}
		}
	}
}

// sized notes the newest size; one that nobody has taken is forgotten.
func (in *input) sized(size kruntime.TerminalSize) {
	select {
	case <-in.sizes:
	default:
	}
	in.sizes <- size
}

func (in *input) resize(ctx context.Context) (kruntime.TerminalSize, error) {
	select {
	case <-ctx.Done():
		return kruntime.TerminalSize{}, ctx.Err()
	case s := <-in.sizes:
		return s, nil
	}
}

// output is one channel to the client.
type output struct {
	ctx      context.Context
	messages frames
	channel  byte
}

func (o output) Write(p []byte) (int, error) {
	written := 0
	for len(p) > 0 {
		n := min(len(p), chunk)
		if err := o.messages.write(o.ctx, o.channel, p[:n]); err != nil {
			return written, err
		}
		written, p = written+n, p[n:]
	}
	return written, nil
}

// lossy discards what can't be sent as long as the command may run, so that a closed connection does not break its pipes.
type lossy struct {
	output
	failed func()
}

func (l lossy) Write(p []byte) (int, error) {
	if n, err := l.output.Write(p); err != nil {
		if l.ctx.Err() != nil {
			return n, err
		}
		l.failed()
	}
	return len(p), nil
}

// statusOf is a command's outcome as clients read it.
func statusOf(err error) *metav1.Status {
	if err == nil {
		return &metav1.Status{Status: metav1.StatusSuccess}
	}
	st := &metav1.Status{Status: metav1.StatusFailure, Message: err.Error(), Code: http.StatusInternalServerError, Reason: metav1.StatusReasonInternalError}
	var exit interface{ ExitStatus() int }
	if errors.As(err, &exit) {
		st.Code, st.Reason = 0, "NonZeroExitCode"
		st.Message = fmt.Sprintf("command terminated with non-zero exit code: %v", err)
		st.Details = &metav1.StatusDetails{Causes: []metav1.StatusCause{{Type: "ExitCode", Message: strconv.Itoa(exit.ExitStatus())}}}
	}
	return st
}
