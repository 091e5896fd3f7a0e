package duplex

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
)

// Protocol is the value of the Upgrade header. For exec, a client sends it in POST .../exec?command=ls&command=-l over HTTP/1.1, with
// tty=true in the query for a terminal. After the response 101, both sides send frames.
const Protocol = "keelson-stream"

// Request adds the headers that ask for a stream to those of a POST.
func Request(h http.Header) {
	h.Set("Connection", "Upgrade")
	h.Set("Upgrade", Protocol)
}

// Requested reports whether a request asks for a stream.
func Requested(r *http.Request) bool {
	return r.Method == http.MethodPost && strings.EqualFold(r.Header.Get("Upgrade"), Protocol)
}

// Accept responds with 101 and returns the connection, which the caller closes. After an error, w is still usable.
func Accept(w http.ResponseWriter) (net.Conn, error) {
	header := w.Header().Clone()
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil, fmt.Errorf("upgrade the connection: %w", err)
	}
	Request(header)
	response := bytes.NewBufferString("HTTP/1.1 101 Switching Protocols\r\n")
	_ = header.Write(response) // a buffer never fails
	response.WriteString("\r\n")
	_, _ = response.WriteTo(conn) // if it fails, so does the first use of conn
	resumed := Resume(conn, buffered.Reader)
	// The connection owns the buffers now, but the server refers to them until the handler returns, which for a tunnel is when it closes.
	*buffered.Reader = *bufio.NewReaderSize(conn, 1)
	*buffered.Writer = *bufio.NewWriterSize(conn, 1)
	return resumed, nil
}

// Resume returns conn, with the bytes that r has read ahead from it put back in front.
func Resume(conn net.Conn, r *bufio.Reader) net.Conn {
	ahead, _ := r.Peek(r.Buffered()) // never fails
	return &resumedConn{conn, io.MultiReader(bytes.NewReader(bytes.Clone(ahead)), conn)}
}

type resumedConn struct {
	net.Conn
	reader io.Reader
}

func (c *resumedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }

// Open sends input over the connection of a 101 response, and returns the server's output. The connection is closed with the result, at the
// end of input, and when ctx is canceled. Any other response is closed, and is an error.
func Open(ctx context.Context, resp *http.Response, input io.Reader) (io.ReadCloser, error) {
	conn, ok := resp.Body.(io.ReadWriteCloser)
	if !ok || resp.StatusCode != http.StatusSwitchingProtocols {
		return nil, errors.Join(fmt.Errorf("got the response %s, want an upgrade to a stream", resp.Status), resp.Body.Close())
	}
	go func() {
		defer CloseOnCancel(ctx, conn)()
		Send(conn, input)
	}()
	return conn, nil
}

// CloseOnCancel closes c when ctx is canceled, or else when the returned function is called.
func CloseOnCancel(ctx context.Context, c io.Closer) (closeNow func()) {
	stop := context.AfterFunc(ctx, func() { _ = c.Close() })
	return func() {
		if stop() {
			_ = c.Close()
		}
	}
}

// Relay copies a caller's bytes to input and output's to the caller, until the caller or output ends. It closes all three.
func Relay(caller io.ReadWriteCloser, input io.WriteCloser, output io.ReadCloser) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	for _, c := range []io.Closer{caller, input, output} {
		defer CloseOnCancel(ctx, c)()
	}
	go func() {
		defer cancel()
		Send(input, caller)
	}()
	_, _ = io.Copy(caller, output) // the protocol on top notices a stream that ends early
}

// Send copies until from ends. It continues after the receiver has stopped reading, since the receiver's output may still be on its way.
func Send(to io.Writer, from io.Reader) {
	if _, err := io.Copy(to, from); err != nil {
		_, _ = io.Copy(io.Discard, from)
	}
}
