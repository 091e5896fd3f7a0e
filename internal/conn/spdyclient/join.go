package spdyclient

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"

	"github.com/moby/spdystream/spdy"
)

const (
	headerProtocol = "X-Stream-Protocol-Version"

	chunk      = 32 << 10 // the maximum data sent in one frame
	maxRefusal = 64 << 10

	// Servers send no headers, and short control frames.
	maxControl = 64 << 10
	maxHeader  = 4 << 10
	maxHeaders = 100
)

// ErrOutput means that writing to a stream's To failed.
var ErrOutput = errors.New("write output")

// RefusedError is the response of a server that did not upgrade the connection. Its body can be read, and need not be closed.
type RefusedError struct {
	Response *http.Response
	text     []byte
}

func (e *RefusedError) Error() string {
	return fmt.Sprintf("the server returned %s: %s", e.Response.Status, bytes.TrimSpace(e.text))
}

// Stream is one stream of a connection.
type Stream struct {
	Type   string      // identifies the stream to the server: error, stdin, data and so on
	Header http.Header // additional headers for the server; may be nil
	From   io.Reader   // the data to send; its EOF closes the stream. Nil sends nothing and leaves it open.
	To     io.Writer   // receives the server's half; nil means that Join does not wait for it
	Ended  func()      // called when the server has closed its half; may be nil
}

// Join requests a connection with a protocol, opens streams on it, and copies data until the server has closed all streams that have a To,
// or the connection.
func Join(hc *http.Client, req *http.Request, protocol string, streams ...Stream) error {
	conn, err := upgrade(hc, req, protocol)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(req.Context(), func() { _ = conn.Close() })()
	out := bufio.NewWriter(conn)
	framer, err := spdy.NewFramerWithOptions(out, bufio.NewReader(conn),
		spdy.WithMaxControlFramePayloadSize(maxControl), spdy.WithMaxHeaderFieldSize(maxHeader), spdy.WithMaxHeaderCount(maxHeaders))
	if err != nil {
		return err
	}
	j := &joint{framer: framer, out: out, frames: make(chan spdy.Frame), pings: make(chan spdy.Frame, 1), done: make(chan struct{})}
	defer close(j.done)
	if err = j.open(streams); err == nil {
		go j.send()
		err = j.receive()
	}
	if req.Context().Err() != nil {
		return req.Context().Err()
	}
	return err
}

func upgrade(hc *http.Client, req *http.Request, protocol string) (io.ReadWriteCloser, error) {
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", "SPDY/3.1")
	req.Header.Set(headerProtocol, protocol)
	endless := *hc
	endless.Timeout = 0 // the timeout would apply to the whole connection
	resp, err := endless.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusSwitchingProtocols {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, maxRefusal))
		_ = resp.Body.Close()
		resp.Body = io.NopCloser(bytes.NewReader(text))
		return nil, &RefusedError{resp, text}
	}
	conn, ok := resp.Body.(io.ReadWriteCloser)
	if got := resp.Header.Get(headerProtocol); !ok || got != protocol {
		_ = resp.Body.Close()
		return nil, fmt.Errorf("the server speaks %q, want %q", got, protocol)
	}
	return conn, nil
}

// joint is a connection with the readers and writers of its streams. receive reads it, and only send writes to it.
type joint struct {
	framer  *spdy.Framer
	out     *bufio.Writer
	streams []*stream
	frames  chan spdy.Frame
	pings   chan spdy.Frame // replies to pings; a server pings again only after the last reply
	done    chan struct{}
}

type stream struct {
	Stream
	id       spdy.StreamId
	accepted chan struct{} // servers drop data that arrives before they have replied
	answered bool
	ended    bool
}

func (j *joint) open(streams []Stream) error {
	for i, s := range streams {
		opened := &stream{Stream: s, id: spdy.StreamId(2*i + 1), accepted: make(chan struct{})}
		j.streams = append(j.streams, opened)
		header := http.Header{"Streamtype": {s.Type}}
		maps.Copy(header, s.Header)
		if err := j.framer.WriteFrame(&spdy.SynStreamFrame{StreamId: opened.id, Headers: header}); err != nil {
			return err
		}
		if s.From != nil {
			go j.read(opened)
		}
	}
	return j.out.Flush()
}

// read splits the data from a stream's From into frames.
func (j *joint) read(s *stream) {
	select {
	case <-s.accepted:
	case <-j.done:
		return
	}
	for {
		frame := &spdy.DataFrame{StreamId: s.id, Data: make([]byte, chunk)}
		n, err := s.From.Read(frame.Data)
		if frame.Data = frame.Data[:n]; err != nil {
			frame.Flags = spdy.DataFlagFin
		}
		select {
		case j.frames <- frame:
		case <-j.done:
			return
		}
		if err != nil {
			return
		}
	}
}

func (j *joint) send() {
	for {
		var frame spdy.Frame
		select {
		case frame = <-j.frames:
		case frame = <-j.pings:
		case <-j.done:
			return
		}
		if j.framer.WriteFrame(frame) != nil || j.out.Flush() != nil {
			return // the server's earlier output is still read
		}
	}
}

// find returns the stream of a frame, or nil.
func (j *joint) find(id spdy.StreamId) *stream {
	if i := int(id / 2); id%2 == 1 && i < len(j.streams) && !j.streams[i].ended {
		return j.streams[i]
	}
	return nil
}

func (j *joint) receive() error {
	waiting := 0
	for _, s := range j.streams {
		if s.To != nil {
			waiting++
		}
	}
	for waiting > 0 {
		frame, err := j.framer.ReadFrame()
		if err != nil {
			return nil //nolint:nilerr // servers reset a connection of which they have not read all
		}
		var s *stream
		ends := false
		switch f := frame.(type) {
		case *spdy.SynReplyFrame:
			if s = j.find(f.StreamId); s != nil && !s.answered {
				s.answered = true
				close(s.accepted)
			}
			ends = f.CFHeader.Flags&spdy.ControlFlagFin != 0
		case *spdy.DataFrame:
			if s = j.find(f.StreamId); s != nil && s.To != nil && len(f.Data) > 0 {
				if _, err := s.To.Write(f.Data); err != nil {
					return fmt.Errorf("%w: %w", ErrOutput, err)
				}
			}
			ends = f.Flags&spdy.DataFlagFin != 0
		case *spdy.RstStreamFrame:
			s, ends = j.find(f.StreamId), true
		case *spdy.PingFrame:
			select {
			case j.pings <- f:
			default:
			}
		}
		if s == nil || !ends {
			continue
		}
		s.ended = true
		if s.To != nil {
			waiting--
		}
		if s.Ended != nil {
			s.Ended()
		}
	}
	return nil
}
