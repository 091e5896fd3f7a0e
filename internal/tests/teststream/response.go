package teststream

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"net/http/httptest"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// Response returns a writer whose hijacked connection has the given input, and discards its output. The handler must close the connection.
func Response(input []byte) http.ResponseWriter { return upgradable{httptest.NewRecorder(), input} }

type upgradable struct {
	http.ResponseWriter
	received []byte
}

func (u upgradable) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	near, far := memnet.Pipe()
	go func() {
		_, _ = far.Write(u.received) // the server may reject them
		_ = far.CloseWrite()
	}()
	go func() { _, _ = io.Copy(io.Discard, far) }()
	return near, bufio.NewReadWriter(bufio.NewReader(near), bufio.NewWriter(near)), nil
}
