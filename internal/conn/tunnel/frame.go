package tunnel

import "encoding/binary"

// From RFC 9113, sections 4.1 and 6.
const (
	frameHeaderLength = 9
	settingLength     = 6

	frameData         = 0
	frameHeaders      = 1
	frameReset        = 3
	frameSettings     = 4
	frameWindowUpdate = 8

	flagEndStream        = 1
	settingInitialWindow = 4
)

// frame is the header of an HTTP/2 frame.
type frame struct {
	kind, flags byte
	stream      uint32
	start, end  int // of the payload in the scanned bytes, beyond which it may end
}

func (f frame) endsStream() bool {
	return f.kind == frameReset || ((f.kind == frameData || f.kind == frameHeaders) && f.flags&flagEndStream != 0)
}

// frameScanner finds the frames in one direction of a connection. It leaves their validation to net/http.
type frameScanner struct {
	skip   int // bytes before the next header
	header [frameHeaderLength]byte
	filled int // of header
}

// scan takes the next bytes, and calls found for each header that they complete.
func (s *frameScanner) scan(p []byte, found func(frame)) {
	for at := 0; at < len(p); {
		skipped := min(s.skip, len(p)-at)
		copied := copy(s.header[s.filled:], p[at+skipped:])
		s.skip -= skipped
		s.filled += copied
		at += skipped + copied
		if s.filled == frameHeaderLength {
			s.skip, s.filled = int(binary.BigEndian.Uint32(s.header[:])>>8), 0
			stream := binary.BigEndian.Uint32(s.header[5:]) &^ (1 << 31)
			found(frame{kind: s.header[3], flags: s.header[4], stream: stream, start: at, end: at + s.skip})
		}
	}
}
