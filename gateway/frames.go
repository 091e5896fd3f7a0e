package gateway

import (
	"encoding/binary"
	"sync/atomic"

	"golang.org/x/net/http2"
)

// frameHeaderBytes is the size of an HTTP/2 frame's header: see RFC 9113, section 4.1.
const frameHeaderBytes = 9

// frameScanner detects that a unit resets a stream with PROTOCOL_ERROR. The transport retries such a stream as if it had been refused, and
// does not report the difference. It opens no further stream on such a connection.
type frameScanner struct {
	protocolError atomic.Bool

	head   [frameHeaderBytes + 4]byte // with the error code of a RST_STREAM
	filled int
	skip   int // the rest of the frame
}

// scan processes the next bytes from the unit.
func (s *frameScanner) scan(p []byte) {
	for len(p) > 0 {
		if s.skip > 0 {
			n := min(s.skip, len(p))
			s.skip, p = s.skip-n, p[n:]
			continue
		}
		s.head[s.filled], p = p[0], p[1:]
		s.filled++
		isReset := http2.FrameType(s.head[3]) == http2.FrameRSTStream
		switch {
		case s.filled == frameHeaderBytes && !isReset:
			s.filled, s.skip = 0, int(binary.BigEndian.Uint32(s.head[:])>>8)
		case s.filled == len(s.head):
			s.filled = 0
			if http2.ErrCode(binary.BigEndian.Uint32(s.head[frameHeaderBytes:])) == http2.ErrCodeProtocol {
				s.protocolError.Store(true)
			}
		}
	}
}

// acknowledgesSettings reports whether p begins with the header of a SETTINGS acknowledgment.
func acknowledgesSettings(p []byte) bool {
	return len(p) > 4 && http2.FrameType(p[3]) == http2.FrameSettings && http2.Flags(p[4]).Has(http2.FlagSettingsAck)
}
