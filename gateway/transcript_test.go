package gateway_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// These stand in a raw request for what its client does at that point.
const (
	pauseMark = "<pause>" // for one step
	closeMark = "<half-close>"
)

const stepTime = 10 * time.Second

// transcriber records what a client and a server see of one exchange, and in which step.
type transcriber struct {
	began time.Time

	mu             sync.Mutex
	client, server []string
}

func (o *transcriber) note(side *[]string, format string, args ...any) {
	o.mu.Lock()
	defer o.mu.Unlock()
	*side = append(*side, fmt.Sprintf("step %d: ", time.Since(o.began)/stepTime)+fmt.Sprintf(format, args...))
}

func (o *transcriber) noteHeader(side *[]string, what string, h http.Header) {
	var lines []string
	for name, values := range h {
		lines = append(lines, fmt.Sprintf("%s %s: %q", what, name, values))
	}
	slices.Sort(lines)
	for _, line := range lines {
		o.note(side, "%s", line)
	}
}

// noteBody records the bytes that arrive in each step, however they are divided.
func (o *transcriber) noteBody(side *[]string, body io.Reader) {
	steps := map[int]string{}
	buffer := make([]byte, 1024)
	var err error
	for err == nil {
		var n int
		if n, err = body.Read(buffer); n > 0 {
			steps[int(time.Since(o.began)/stepTime)] += string(buffer[:n])
		}
	}
	o.note(side, "body %v, complete: %t", steps, err == io.EOF)
}

// observe returns a handler that records the head of a request, and also its body unless respond reads that.
func (o *transcriber) observe(respond http.HandlerFunc, skipsBody bool) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		o.note(&o.server, "%s %s at %s, length %d", r.Method, r.RequestURI, r.Host, r.ContentLength)
		o.noteHeader(&o.server, "header", r.Header)
		if !skipsBody {
			o.noteBody(&o.server, r.Body)
			o.noteHeader(&o.server, "trailer", r.Trailer)
		}
		w.Header().Del("Unit")
		w.Header().Set("Date", "Sun, 06 Nov 1994 08:49:37 GMT")
		if respond != nil {
			respond(w, r)
		}
	}
}

func (o *transcriber) noteResponse(response *http.Response, body io.Reader) {
	o.note(&o.client, "status %d", response.StatusCode)
	o.noteHeader(&o.client, "header", response.Header)
	if response.StatusCode >= http.StatusOK || response.StatusCode == http.StatusSwitchingProtocols {
		o.noteBody(&o.client, body)
		o.noteHeader(&o.client, "trailer", response.Trailer)
	}
}

func writeRaw(w io.Writer, raw string) {
	for i, part := range strings.Split(raw, pauseMark) {
		if i > 0 {
			time.Sleep(stepTime)
		}
		part, closes := strings.CutSuffix(part, closeMark)
		_, _ = io.WriteString(w, strings.ReplaceAll(part, "\n", "\r\n")) // the server may have responded and left
		if closes {
			_ = w.(*memnet.Conn).CloseWrite()
		}
	}
}

func (o *transcriber) sendHTTP1(conn net.Conn, raw string) {
	go writeRaw(conn, raw)
	method, _, _ := strings.Cut(raw, " ")
	for reader := bufio.NewReader(conn); ; {
		response, err := http.ReadResponse(reader, &http.Request{Method: method})
		if err != nil {
			o.note(&o.client, "no response")
			return
		}
		if response.StatusCode == http.StatusSwitchingProtocols {
			o.noteResponse(response, reader)
			return
		}
		o.noteResponse(response, response.Body)
		_ = response.Body.Close()
		if response.StatusCode >= http.StatusOK {
			return
		}
	}
}

// sendHTTP2 translates a raw request while it is being written.
func (o *transcriber) sendHTTP2(conn net.Conn, raw string) {
	source, sink := io.Pipe()
	defer source.Close()
	go writeRaw(sink, raw)
	r, err := http.ReadRequest(bufio.NewReader(source))
	if err != nil {
		panic(err)
	}
	r.RequestURI, r.URL.Scheme, r.URL.Host = "", "http", r.Host
	if r.Header["User-Agent"] == nil {
		r.Header.Set("User-Agent", "")
	}
	if r.Body != http.NoBody {
		r.Body = struct {
			io.Reader
			io.Closer
		}{Reader: r.Body, Closer: source}
	}
	transport := &http.Transport{
		Protocols: new(http.Protocols), DisableCompression: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return conn, nil },
	}
	transport.Protocols.SetUnencryptedHTTP2(true)
	trace := &httptrace.ClientTrace{Got1xxResponse: func(code int, h textproto.MIMEHeader) error {
		o.noteResponse(&http.Response{StatusCode: code, Header: http.Header(h)}, nil)
		return nil
	}}
	response, err := transport.RoundTrip(r.WithContext(httptrace.WithClientTrace(context.Background(), trace)))
	if err != nil {
		o.note(&o.client, "no response")
		return
	}
	defer response.Body.Close()
	o.noteResponse(response, response.Body)
}
