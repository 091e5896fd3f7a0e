package gateway

import (
	"errors"
	"io"
	"net/http"
	"strings"

	"golang.org/x/net/http2"
)

// grpcBody ends a gRPC response whose connection has broken with the status Unavailable, which a direct client would see, and retry.
// The proxy would reset the stream instead, which a client reports as Internal. So it does a break in the middle of a message.
type grpcBody struct {
	io.ReadCloser
	response *http.Response
}

// isGRPC is false for gRPC-Web, which has its status in the body.
func isGRPC(response *http.Response) bool {
	format, ok := strings.CutPrefix(response.Header.Get("Content-Type"), "application/grpc")
	return ok && response.ProtoMajor == 2 && !strings.HasPrefix(format, "-")
}

func (b grpcBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err == nil || err == io.EOF || errors.As(err, new(http2.StreamError)) { // a unit's own reset stays one
		return n, err
	}
	b.response.Trailer = http.Header{"Grpc-Status": {"14"}, "Grpc-Message": {"the connection to the unit has broken"}}
	return n, io.EOF
}
