package duplex

import (
	"encoding/binary"
	"encoding/json"
	"io"
	"slices"
	"sync/atomic"
)

// The channels of exec, numbered as in Kubernetes. A frame is a channel, a big-endian 16-bit length and that many bytes. Receivers
// skip channels that they do not know.
const (
	Stdin     byte = iota // an empty frame closes it
	Stdout                // from the agent
	Stderr                // from the agent
	Exit                  // a Result in JSON, after all output; the client then closes the stream
	Resize                // a client.TerminalSize in JSON
	KeepAlive             // empty, from the agent
)

// The channels that only a dial has. Their frames are empty, and release 2ca0ad0b skips them.
const (
	Guarded   byte = 16 + iota // the agent's first frame, if it ends the stream when the unit is claimed
	Draining                   // from the agent: the unit is about to stop, so close the connection once it is idle
	LongLived                  // from the client: a planned stop need not wait for this connection
)

// Result describes how a command exited.
type Result struct {
	Code  int    `json:"code"`
	Error string `json:"error,omitempty"` // why there is no code
}

// ReadFrame reads one frame.
func ReadFrame(r io.Reader) (channel byte, data []byte, err error) { return ReadFrameInto(r, []byte{}) }

// ReadFrameInto is ReadFrame for a caller that no longer needs the data of an earlier frame, whose memory it uses if that is enough.
func ReadFrameInto(r io.Reader, earlier []byte) (channel byte, data []byte, err error) {
	var head [3]byte
	if _, err = io.ReadFull(r, head[:]); err == nil {
		length := int(binary.BigEndian.Uint16(head[1:]))
		if cap(earlier) < length {
			earlier = make([]byte, length)
		}
		data = earlier[:length]
		_, err = io.ReadFull(r, data)
	}
	if err == io.EOF { // only an Exit frame ends a stream
		err = io.ErrUnexpectedEOF
	}
	return head[0], data, err
}

// fullFrame is the length of the frames into which long writes are cut. It fills TLS records without a remainder.
const fullFrame = 64 << 10

// Sender writes frames. It is safe for concurrent use.
type Sender struct {
	to      io.Writer
	writing chan struct{}                   // has a value during a write
	spare   atomic.Pointer[[fullFrame]byte] // so that a bulk transfer allocates nothing; nil before the first full frame
}

// NewSender returns a Sender that writes to w.
func NewSender(w io.Writer) *Sender { return &Sender{to: w, writing: make(chan struct{}, 1)} }

// Send writes one frame of less than 64 KiB.
func (s *Sender) Send(channel byte, data []byte) error {
	if headLength+len(data) != fullFrame {
		frame := make([]byte, headLength+len(data))
		copy(frame[headLength:], data)
		return s.sendInPlace(channel, frame)
	}
	frame := s.spare.Swap(nil)
	if frame == nil {
		frame = new([fullFrame]byte)
	}
	defer s.spare.Store(frame)
	copy(frame[headLength:], data)
	return s.sendInPlace(channel, frame[:])
}

// sendInPlace is Send for data that follows headLength spare bytes.
func (s *Sender) sendInPlace(channel byte, frame []byte) error {
	frame[0] = channel
	binary.BigEndian.PutUint16(frame[1:], uint16(len(frame)-headLength))
	s.writing <- struct{}{}
	defer func() { <-s.writing }()
	_, err := s.to.Write(frame)
	return err
}

// SendJSON writes a value as one frame.
func (s *Sender) SendJSON(channel byte, value any) error {
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return s.Send(channel, data)
}

// Writer returns a writer to a channel. It sends no empty frames.
func (s *Sender) Writer(channel byte) io.Writer { return channelWriter{s, channel} }

type channelWriter struct {
	sender  *Sender
	channel byte
}

func (w channelWriter) Write(p []byte) (n int, err error) {
	for chunk := range slices.Chunk(p, fullFrame-headLength) {
		if err := w.sender.Send(w.channel, chunk); err != nil {
			return n, err
		}
		n += len(chunk)
	}
	return n, nil
}
