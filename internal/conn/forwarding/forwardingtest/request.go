package forwardingtest

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// Request is a request without a body. Its fields are sent as they are.
type Request struct {
	HTTP2  bool   // without TLS, by prior knowledge
	Method string // empty means GET
	Target string // empty leaves out :path and :scheme, as CONNECT does in HTTP/2
	Host   string
	Header []string // lines of the form "Name: value"
}

// Send sends the request and closes conn. It returns the status and the body with a space between them, or "reset" for an HTTP/2 stream
// that the server has reset.
func (r Request) Send(t testing.TB, conn net.Conn) string {
	t.Helper()
	defer func() { _ = conn.Close() }()
	r.Method = cmp.Or(r.Method, http.MethodGet)
	if r.HTTP2 {
		return r.sendHTTP2(t, conn)
	}
	lines := append([]string{r.Method + " " + r.Target + " HTTP/1.1", "Host: " + r.Host}, r.Header...)
	_, err := io.WriteString(conn, strings.Join(lines, "\r\n")+"\r\n\r\n")
	require.NoError(t, err)
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	require.NoError(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	return fmt.Sprintf("%d %s", response.StatusCode, bytes.TrimSpace(body))
}

func (r Request) sendHTTP2(t testing.TB, conn net.Conn) string {
	t.Helper()
	out := bytes.NewBufferString(http2.ClientPreface)
	framer := http2.NewFramer(out, conn)
	framer.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	require.NoError(t, framer.WriteSettings())
	headers := http2.HeadersFrameParam{StreamID: 1, BlockFragment: r.encode(t), EndStream: true, EndHeaders: true}
	require.NoError(t, framer.WriteHeaders(headers))
	_, err := out.WriteTo(conn)
	require.NoError(t, err)
	var status string
	var body []byte
	for ended := false; !ended; {
		frame, err := framer.ReadFrame()
		require.NoError(t, err)
		switch frame := frame.(type) {
		case *http2.RSTStreamFrame:
			return "reset"
		case *http2.MetaHeadersFrame:
			status = cmp.Or(frame.PseudoValue("status"), status)
			ended = frame.StreamEnded()
		case *http2.DataFrame:
			body = append(body, frame.Data()...)
			ended = frame.StreamEnded()
		}
	}
	return fmt.Sprintf("%s %s", status, bytes.TrimSpace(body))
}

func (r Request) encode(t testing.TB) []byte {
	lines := []string{":method: " + r.Method, ":authority: " + r.Host}
	if r.Target != "" {
		lines = append(lines, ":scheme: http", ":path: "+r.Target)
	}
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	for _, line := range append(lines, r.Header...) {
		name, value, _ := strings.Cut(line, ": ")
		require.NoError(t, encoder.WriteField(hpack.HeaderField{Name: strings.ToLower(name), Value: value}))
	}
	return block.Bytes()
}
