package main

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// receiveWindow is more than a simulated agent ever receives, so it sends no window updates.
const receiveWindow = 1 << 30

var errLate = errors.New("the response is late")

// h2Conn is an HTTP/2 client without goroutines: it reads and writes only in await. It ignores the server's flow control, since it has at
// most one small message in flight.
type h2Conn struct {
	net.Conn
	in      *bufio.Reader
	out     bytes.Buffer
	framer  *http2.Framer
	block   bytes.Buffer
	encoder *hpack.Encoder
	streams map[uint32]*h2Stream
	nextID  uint32
	err     error // permanent
}

// h2Stream holds the received part of a response.
type h2Stream struct {
	id     uint32
	status string
	data   []byte
	ended  bool
}

func newH2Conn(conn net.Conn) *h2Conn {
	c := &h2Conn{Conn: conn, in: bufio.NewReaderSize(conn, 256), streams: map[uint32]*h2Stream{}, nextID: 1}
	c.framer, c.encoder = http2.NewFramer(&c.out, c.in), hpack.NewEncoder(&c.block)
	c.framer.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	c.out.WriteString(http2.ClientPreface)
	c.check(c.framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: receiveWindow}))
	c.check(c.framer.WriteWindowUpdate(0, receiveWindow))
	return c
}

func (c *h2Conn) check(err error) { c.err = cmp.Or(c.err, err) }

// open begins a request. Unless it is a GET, write sends its body.
func (c *h2Conn) open(method, path string, more ...hpack.HeaderField) *h2Stream {
	s := &h2Stream{id: c.nextID}
	c.streams[s.id] = s
	c.nextID += 2
	c.block.Reset()
	for _, field := range append([]hpack.HeaderField{
		{Name: ":method", Value: method}, {Name: ":path", Value: path}, {Name: ":scheme", Value: "https"}, {Name: ":authority", Value: "api"},
		{Name: "accept", Value: "application/json"}, {Name: "user-agent", Value: "keelson-agent"},
	}, more...) {
		c.check(c.encoder.WriteField(field))
	}
	headers := http2.HeadersFrameParam{StreamID: s.id, BlockFragment: c.block.Bytes(), EndHeaders: true, EndStream: method == "GET"}
	c.check(c.framer.WriteHeaders(headers))
	return s
}

func (c *h2Conn) write(s *h2Stream, data []byte, last bool) {
	c.check(c.framer.WriteData(s.id, last, data))
}

func (c *h2Conn) cancel(s *h2Stream) {
	if !s.ended {
		c.end(s)
		c.check(c.framer.WriteRSTStream(s.id, http2.ErrCodeCancel))
	}
}

func (c *h2Conn) end(s *h2Stream) {
	s.ended = true
	delete(c.streams, s.id)
}

// call sends a request and waits for its response. object, unless it is nil, is the body of a write, and receives that of the response.
func (c *h2Conn) call(method, path string, object any, deadline time.Time) error {
	var s *h2Stream
	if method == "GET" {
		s = c.open(method, path)
	} else {
		var body []byte
		if object != nil {
			encoded, err := json.Marshal(object)
			c.check(err)
			body = encoded
		}
		s = c.open(method, path, hpack.HeaderField{Name: "content-length", Value: fmt.Sprint(len(body))})
		c.write(s, body, true)
	}
	defer c.cancel(s)
	if err := c.await(deadline, func() bool { return s.ended }); err != nil {
		return err
	}
	if err := s.failure(); err != nil || object == nil {
		return err
	}
	return json.Unmarshal(s.data, object)
}

// await exchanges frames until done holds.
func (c *h2Conn) await(deadline time.Time, done func() bool) error {
	for c.err == nil && !done() {
		_, err := c.out.WriteTo(c.Conn)
		c.check(err)
		c.check(c.SetReadDeadline(deadline))
		if _, err := c.in.Peek(1); errors.Is(err, os.ErrDeadlineExceeded) {
			return cmp.Or(c.err, errLate)
		}
		c.check(c.SetReadDeadline(time.Time{})) // a timeout within a frame would break the connection
		frame, err := c.framer.ReadFrame()
		if c.check(err); err == nil {
			c.receive(frame)
		}
	}
	return c.err
}

func (c *h2Conn) receive(frame http2.Frame) {
	s := c.streams[frame.Header().StreamID]
	if s == nil {
		s = new(h2Stream)
	}
	var ended bool
	switch f := frame.(type) {
	case *http2.SettingsFrame:
		if !f.IsAck() {
			c.check(c.framer.WriteSettingsAck())
		}
	case *http2.GoAwayFrame:
		c.check(fmt.Errorf("the server closes the connection: %s", f.ErrCode))
	case *http2.MetaHeadersFrame:
		s.status, ended = f.PseudoValue("status"), f.StreamEnded()
	case *http2.DataFrame:
		s.data, ended = append(s.data, f.Data()...), f.StreamEnded()
	case *http2.RSTStreamFrame:
		ended = true
	}
	if ended {
		c.end(s)
	}
}

// hasLine reports whether a successful response has a complete line.
func (s *h2Stream) hasLine() bool { return s.status == "200" && bytes.IndexByte(s.data, '\n') >= 0 }

func (s *h2Stream) takeLine() (line []byte) {
	line, s.data, _ = bytes.Cut(s.data, []byte("\n"))
	return line
}

func (s *h2Stream) failure() error {
	if strings.HasPrefix(s.status, "2") {
		return nil
	}
	return statusError{s.status, string(s.data)}
}

type statusError struct{ code, body string }

func (e statusError) Error() string { return fmt.Sprintf("status %q: %s", e.code, e.body) }
