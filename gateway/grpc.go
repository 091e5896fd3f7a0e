package gateway

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"

	"golang.org/x/net/http2"
)

const (
	prefixBytes = 5 // of a gRPC message: a flag and the length

	// A message of up to maxHeldMessage bytes, the default limit of clients, is buffered until it is complete. Messages above bufferBytes
	// share maxHeldBytes in one gateway. Any other message is forwarded as it arrives.
	maxHeldMessage = 4<<20 + prefixBytes
	maxHeldBytes   = 16 << 20

	grpcStatusHeader = "Grpc-Status"
)

// isGRPC reports whether the headers are those of gRPC. It is false for gRPC-Web, which has its status in the body.
func isGRPC(h http.Header) bool {
	format, ok := strings.CutPrefix(h.Get("Content-Type"), "application/grpc")
	return ok && !strings.HasPrefix(format, "-")
}

// httpStatusOf returns the HTTP status that google/rpc/code.proto gives for a gRPC status. A missing or invalid one means Unknown.
func httpStatusOf(status string) int {
	byStatus := [...]int{200, 499, 500, 400, 504, 404, 409, 403, 429, 400, 409, 400, 501, 500, 503, 500, 401}
	if i, err := strconv.Atoi(status); err == nil && i >= 0 && i < len(byStatus) {
		return byStatus[i]
	}
	return http.StatusInternalServerError
}

func setGRPCStatus(h http.Header, err error) {
	status, message := grpcStatusOf(err)
	h.Set(grpcStatusHeader, status)
	h.Set("Grpc-Message", message)
}

// grpcStatusOf returns the status that a direct client would derive from the failure of its stream. A handler can reset a stream only with
// the code that means Internal.
func grpcStatusOf(err error) (status, message string) {
	const canceled, permissionDenied, resourceExhausted, internal, unavailable = "1", "7", "8", "13", "14"
	status, message = unavailable, "the connection to the unit has broken"
	if errors.As(err, new(*http.MaxBytesError)) {
		return resourceExhausted, errLargeBody.Message
	}
	if reset, ok := errors.AsType[http2.StreamError](err); ok {
		message = "the unit has reset the stream with " + reset.Code.String()
		switch reset.Code {
		case http2.ErrCodeRefusedStream:
		case http2.ErrCodeCancel:
			status = canceled
		case http2.ErrCodeEnhanceYourCalm, http2.ErrCodeFlowControl:
			status = resourceExhausted
		case http2.ErrCodeInadequateSecurity:
			status = permissionDenied
		default:
			status = internal
		}
	}
	return status, message
}

func (e *exchange) isGRPCReset(err error) bool {
	_, reset := errors.AsType[http2.StreamError](err)
	return reset && e.request.ProtoMajor == 2 && isGRPC(e.request.Header)
}

// isOpenCall reports whether the request is a gRPC call whose client has not closed its side.
func (e *exchange) isOpenCall() bool {
	return e.body != nil && !e.body.finished.Load() && isGRPC(e.request.Header)
}

// passGRPCReset responds to a call that the unit has reset before its response began, and reports whether err is such a reset.
func (e *exchange) passGRPCReset(err error) bool {
	if !e.isGRPCReset(err) {
		return false
	}
	e.response.Header().Set("Content-Type", "application/grpc")
	setGRPCStatus(e.response.Header(), err)
	e.response.WriteHeader(http.StatusOK)
	return true
}

// grpcBody terminates a failed gRPC response with a status. It forwards only whole messages, since a client ignores a status that arrives
// in the middle of a message.
type grpcBody struct {
	source   io.ReadCloser
	response *http.Response
	allHeld  *atomic.Int64 // the sum of reserved in the gateway

	held     bytes.Buffer
	passable int64 // how many of the next bytes may pass; they end a message, and exceed held if that is too large to hold
	reserved int64
	err      error // of source
}

func (b *grpcBody) brokeOff() bool { return b.err != nil && !errors.Is(b.err, io.EOF) }

func (b *grpcBody) Read(p []byte) (int, error) {
	for b.err == nil && (b.passable == 0 || b.held.Len() == 0) {
		var n int
		n, b.err = b.source.Read(p)
		whole, _ := splitMessages(p[:n])
		endsAtBoundary := n > 0 && whole == int64(n)
		if endsAtBoundary && b.passable == 0 && b.held.Len() == 0 {
			return n, nil
		}
		b.hold(p[:n])
	}
	if errors.Is(b.err, io.EOF) { // the client must see if the unit stopped in the middle of a message
		b.passable = int64(b.held.Len())
	}
	if n := copy(p, b.held.Next(int(min(b.passable, int64(len(p)))))); n > 0 {
		if b.passable -= int64(n); b.passable == 0 && b.reserved > 0 {
			b.release()
		}
		return n, nil
	}
	if !errors.Is(b.err, io.EOF) {
		if b.response.Trailer == nil {
			b.response.Trailer = http.Header{}
		}
		setGRPCStatus(b.response.Trailer, b.err)
	}
	return 0, io.EOF
}

func (b *grpcBody) Close() error {
	b.held.Reset()
	b.release()
	return b.source.Close()
}

func (b *grpcBody) hold(data []byte) {
	b.held.Write(data)
	if b.passable >= int64(b.held.Len()) {
		return
	}
	whole, next := splitMessages(b.held.Bytes()[b.passable:])
	if b.passable += whole; b.passable == 0 && !b.reserve(next) {
		b.passable = next
	}
}

// reserve reports whether the message at the beginning of held may be held back.
func (b *grpcBody) reserve(size int64) bool {
	switch {
	case size <= bufferBytes, b.reserved > 0:
		return true
	case size > maxHeldMessage:
		return false
	case b.allHeld.Add(size) > maxHeldBytes:
		b.allHeld.Add(-size)
		return false
	}
	b.reserved = size
	b.held.Grow(int(size) + bufferBytes - b.held.Len())
	return true
}

func (b *grpcBody) release() {
	b.allHeld.Add(-b.reserved)
	b.held, b.reserved = *bytes.NewBuffer(bytes.Clone(b.held.Bytes())), 0
}

// splitMessages returns the total size of the whole messages at the start of data, and the size of the next message, or 0 if unknown.
func splitMessages(data []byte) (whole, next int64) {
	for len(data) >= prefixBytes {
		size := prefixBytes + int64(binary.BigEndian.Uint32(data[1:]))
		if size > int64(len(data)) {
			return whole, size
		}
		whole, data = whole+size, data[size:]
	}
	return whole, 0
}
