package streaming

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"k8s.io/streaming/pkg/httpstream"
	"k8s.io/streaming/pkg/httpstream/spdy"

	"github.com/keelson-dev/keelson/internal/conn/linger"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

// The types of a command's SPDY streams.
const (
	typeStdin  = "stdin"
	typeStdout = "stdout"
	typeStderr = "stderr"
	typeResize = "resize"
)

// IsSPDY reports whether a request wants SPDY, which clients fall back to where a WebSocket does not get through.
func IsSPDY(r *http.Request) bool {
	return httpstream.IsUpgradeRequest(r) && r.Header.Get(httpstream.HeaderUpgrade) == spdy.HeaderSpdy31
}

// serveSPDY is Serve over SPDY: each of the client's streams is one of SPDY's ("v4.channel.k8s.io"), and the outcome goes to its error stream.
func serveSPDY(w http.ResponseWriter, r *http.Request, o Options, run func(ctx context.Context, s kruntime.Streams) error) {
	if _, err := httpstream.Handshake(r, w, []string{ProtocolV4}); err != nil {
		return // it has answered
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	arrivals := make(chan arrival)
	w, finish := linger.Wrap(w, r)
	defer finish()
	conn := spdy.NewResponseUpgrader().UpgradeResponse(w, r, func(s httpstream.Stream, replied <-chan struct{}) error {
		select {
		case arrivals <- arrival{s, replied}:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	if conn == nil {
		return
	}
	defer func() { _ = conn.Close() }()
	gone := make(chan struct{})
	go func() {
		defer close(gone)
		select {
		case <-conn.CloseChan():
			cancel() // the client has gone
		case <-ctx.Done():
		}
	}()
	defer func() { cancel(); <-gone }()

	want := map[string]bool{typeError: true, typeStdin: o.Stdin, typeStdout: o.Stdout, typeStderr: o.Stderr, typeResize: o.TTY}
	streams := map[string]httpstream.Stream{}
	missing := 0
	for _, wanted := range want {
		if wanted {
			missing++
		}
	}
	limit := time.NewTimer(pairWithin)
	defer limit.Stop()
	for missing > 0 {
		select {
		case a := <-arrivals:
			name := a.stream.Headers().Get(headerType)
			if !want[name] || streams[name] != nil {
				return
			}
			select {
			case <-a.replied:
			case <-ctx.Done():
				return
			}
			streams[name] = a.stream
			missing--
		case <-limit.C:
			return
		case <-ctx.Done():
			return
		}
	}
	in := &input{sizes: make(chan kruntime.TerminalSize, 1)}
	var s kruntime.Streams
	var reading sync.WaitGroup
	defer reading.Wait()
	defer func() { _ = conn.Close() }() // which ends the reading
	if o.Stdin {
		in.stdin = newBacklog()
		s.Stdin = in.stdin
		reading.Go(func() { in.readInput(streams[typeStdin]) })
		defer in.stdin.end()
	}
	if o.Stdout {
		s.Stdout = streams[typeStdout]
	}
	if o.Stderr {
		s.Stderr = streams[typeStderr]
	}
	if o.TTY {
		s.TTY, s.Resize = true, in.resize
		reading.Go(func() { in.readSizes(streams[typeResize]) })
	}
	message, err := json.Marshal(statusOf(run(ctx, s)))
	if err != nil {
		return
	}
	_, _ = streams[typeError].Write(message)
	if !o.Stdin {
		return
	}
	// Closing a connection with input that was not read takes back what the client has not read. So the client is first, and goes on being heard until then.
	in.stdin.end()
	for _, stream := range streams {
		_ = stream.Close()
	}
	limit.Reset(lingerTime)
	select {
	case <-gone:
	case <-limit.C:
	}
}

// readInput takes standard input until the stream ends.
func (in *input) readInput(s httpstream.Stream) {
	defer in.stdin.end()
	data := make([]byte, chunk)
	for {
		n, err := s.Read(data)
		in.stdin.add(data[:n])
		if err != nil {
			return
		}
	}
}

// readSizes takes the terminal's sizes until the stream ends.
func (in *input) readSizes(s httpstream.Stream) {
	sizes := json.NewDecoder(s)
	for {
		var size kruntime.TerminalSize
		if sizes.Decode(&size) != nil {
			return
		}
		in.sized(size)
	}
}
