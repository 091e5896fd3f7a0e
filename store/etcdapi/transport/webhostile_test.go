package transport

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2/hpack"
)

// visit connects a raw client to an http.Server with a handler. The test waits for the connection to close and its handlers to return.
func visit(t testing.TB, h http.HandlerFunc, with func(*Server)) raw {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	theirs, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	ours, err := l.Accept()
	require.NoError(t, err)
	require.NoError(t, theirs.SetDeadline(time.Now().Add(30*time.Second)))
	server, err := attach(&http.Server{})
	require.NoError(t, err)
	if with != nil {
		with(server)
	}
	ended := server.receive(ours, h)
	t.Cleanup(func() {
		_ = theirs.Close()
		<-ended
	})
	return raw{theirs, t, hpack.NewDecoder(4096, nil)}
}

// receive serves a connection, and then closes ended.
func (s *Server) receive(nc net.Conn, h http.HandlerFunc) (ended <-chan struct{}) {
	over := make(chan struct{})
	go func() {
		defer close(over)
		s.host(nc, &tls.ConnectionState{}, h)
	}()
	return over
}

// ask returns the headers of a GET. The fields in more replace existing ones, or are appended. An empty value omits a field.
func ask(id uint32, flags byte, more ...string) []byte {
	fields := []string{":method", "GET", ":scheme", "https", ":path", "/", ":authority", "x"}
	for i := 0; i < len(more); i += 2 {
		at := slices.Index(fields, more[i])
		switch {
		case at < 0 || at%2 != 0 || !strings.HasPrefix(more[i], ":"):
			fields = append(fields, more[i], more[i+1])
		case more[i+1] == "":
			fields = slices.Delete(fields, at, at+2)
		default:
			fields[at+1] = more[i+1]
		}
	}
	return frame(frameHeaders, flagEndHeaders|flags, id, block(fields...)...)
}

// through sends frames, and returns when the server has processed all of them.
func (r raw) through(sent []byte) {
	go func() { _, _ = r.Write(append(sent, frame(framePing, 0, 0, []byte("are we ?")...)...)) }()
	for {
		if kind, flags, _, payload := r.next(); kind == framePing && flags == flagAck && string(payload) == "are we ?" {
			return
		}
	}
}

// TestMalformedRequests lists requests that reach no handler, and after which the connection stays open.
func TestMalformedRequests(t *testing.T) {
	const end = flagEndStream
	field := block("a", strings.Repeat("b", 3000))
	bomb := slices.Concat(block(":method", "GET", ":scheme", "https", ":path", "/"), field, bytes.Repeat([]byte{0x80 | 62}, 10_000))
	for name, c := range map[string]struct {
		sent   []byte
		status string // empty if the stream is reset
	}{
		"no method":               {sent: ask(1, end, ":method", "")},
		"a method with a space":   {sent: ask(1, end, ":method", "GET /")},
		"no path":                 {sent: ask(1, end, ":path", "")},
		"a relative path":         {sent: ask(1, end, ":path", "api")},
		"another host's path":     {sent: ask(1, end, ":path", "https://y/api")},
		"a broken path":           {sent: ask(1, end, ":path", "/%zz")},
		"two paths":               {sent: frame(frameHeaders, flagEndHeaders|end, 1, block(":method", "GET", ":scheme", "https", ":path", "/a", ":path", "/b")...)},
		"an empty path":           {sent: frame(frameHeaders, flagEndHeaders|end, 1, block(":method", "GET", ":scheme", "https", ":path", "")...)},
		"a late path":             {sent: frame(frameHeaders, flagEndHeaders|end, 1, block(":method", "GET", ":scheme", "https", "a", "b", ":path", "/")...)},
		"no scheme":               {sent: ask(1, end, ":scheme", "")},
		"another scheme":          {sent: ask(1, end, ":scheme", "file")},
		"a protocol":              {sent: ask(1, end, ":protocol", "websocket")},
		"an unknown pseudo field": {sent: ask(1, end, ":status", "200")},
		"connect with a path":     {sent: ask(1, end, ":method", "CONNECT")},
		"capitals":                {sent: ask(1, end, "Accept", "a")},
		"a name with a colon":     {sent: ask(1, end, "a:", "b")},
		"a line in a value":       {sent: ask(1, end, "a", "b\r\nc: d")},
		"another host":            {sent: ask(1, end, "host", "y")},
		"two hosts":               {sent: ask(1, end, ":authority", "", "host", "x", "host", "x")},
		"a user":                  {sent: ask(1, end, ":authority", "x@y")},
		"no host's name":          {sent: ask(1, end, ":authority", "x y")},
		"a connection's header":   {ask(1, end, "connection", "close"), "400"},
		"chunks":                  {ask(1, 0, "transfer-encoding", "chunked"), "400"},
		"te":                      {ask(1, end, "te", "gzip"), "400"},
		"two lengths":             {ask(1, 0, "content-length", "1", "content-length", "1"), "400"},
		"a negative length":       {ask(1, 0, "content-length", "-1"), "400"},
		"a length with a sign":    {ask(1, 0, "content-length", "+1"), "400"},
		"a length of nothing":     {ask(1, end, "content-length", "1"), "400"},
		"a header bomb":           {frame(frameHeaders, flagEndHeaders|end, 1, bomb...), "431"},
		"many small fields":       {frame(frameHeaders, flagEndHeaders|end, 1, slices.Concat(block(":method", "GET"), bytes.Repeat([]byte{0x80 | 16}, 10_000))...), "431"},
		"too much in the trailer": {slices.Concat(ask(1, 0), frame(frameHeaders, flagEndHeaders|end, 1, bomb[3:]...)), ""},
		"a path in the trailer":   {slices.Concat(ask(1, 0), frame(frameHeaders, flagEndHeaders|end, 1, block(":path", "/")...)), ""},
		"a capital trailer":       {slices.Concat(ask(1, 0), frame(frameHeaders, flagEndHeaders|end, 1, block("A", "b")...)), ""},
		"more than announced":     {slices.Concat(ask(1, 0, "content-length", "1"), frame(frameData, 0, 1, 1, 2)), ""},
	} {
		t.Run(name, func(t *testing.T) {
			r := visit(t, func(_ http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/good" {
					_, err := io.ReadAll(r.Body)
					require.Error(t, err, "the whole body of %v", r)
					<-r.Context().Done()
				}
			}, func(s *Server) { s.maxHeader = 300_000 })
			r.send(hello(), c.sent)
			a := r.read(1)
			require.Equal(t, c.status, a.fields[1][":status"])
			if c.status == "" {
				require.EqualValues(t, codeProtocol, a.resets[1])
			}
			r.send(ask(3, end, ":path", "/good"))
			require.Equal(t, "200", r.read(3).fields[3][":status"], "the connection goes on")
		})
	}
}

// TestBrokenVisits lists the inputs that close the connection of an http.Server's client, with the error code that it receives.
func TestBrokenVisits(t *testing.T) {
	const end = flagEndStream
	full := frame(frameData, 0, 1, make([]byte, maxFrame)...)
	padding := frame(frameData, flagPadded, 1, append([]byte{255}, make([]byte, 255)...)...) // which the connection gets back
	other := frame(frameData, 0, 3, make([]byte, maxFrame)...)
	trailer := frame(frameHeaders, flagEndHeaders|end, 1, block("a", "b")...)
	for name, c := range map[string]struct {
		code uint32
		send [][]byte
	}{
		"more than the stream's window":     {codeFlowControl, append([][]byte{ask(1, 0)}, slices.Repeat([][]byte{padding}, webWindow/256+1)...)},
		"more than the connection's window": {codeFlowControl, append([][]byte{ask(1, 0), ask(3, 0), other}, slices.Repeat([][]byte{full}, webWindow/maxFrame)...)},
		"a body behind the end":             {codeClosed, [][]byte{ask(1, end), frame(frameData, 0, 1, 1)}},
		"trailers behind the end":           {codeClosed, [][]byte{ask(1, end), trailer}},
		"trailers twice":                    {codeClosed, [][]byte{ask(1, 0), trailer, trailer}},
		"trailers that do not end":          {codeProtocol, [][]byte{ask(1, 0), frame(frameHeaders, flagEndHeaders, 1, block("a", "b")...)}},
		"endless headers":                   {codeCalm, append([][]byte{frame(frameHeaders, 0, 1, 0x82)}, slices.Repeat([][]byte{frame(frameContinuation, 0, 1, full[frameHeaderLen:]...)}, http.DefaultMaxHeaderBytes/maxFrame+1)...)},
		"window too large":                  {codeFlowControl, [][]byte{ask(1, 0), appendWindow(nil, 1, maxWindow)}},
		"all windows too large":             {codeFlowControl, [][]byte{ask(1, 0), appendWindow(nil, 1, 1), appendSettings(nil, [2]uint32{settingInitialWindow, maxWindow})}},
	} {
		t.Run(name, func(t *testing.T) {
			r := visit(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, nil)
			go func() { _, _ = r.Write(slices.Concat(append([][]byte{hello()}, c.send...)...)) }() // the server may close before it has all
			kind, _, _, payload := r.next(frameSettings, frameWindow)
			require.EqualValues(t, frameGoAway, kind)
			require.Equal(t, c.code, binary.BigEndian.Uint32(payload[4:]), string(payload[8:]))
		})
	}
}

// TestWindowsComeBack sends bodies of several times the connection's window that end in different ways, and checks that the whole window is
// returned exactly once.
func TestWindowsComeBack(t *testing.T) {
	const frames = 6 // of each body
	for name, c := range map[string]struct {
		before, behind func(id uint32) []byte
		padded         bool
	}{
		"not read":          {before: func(id uint32) []byte { return ask(id, 0) }},
		"read":              {before: func(id uint32) []byte { return ask(id, 0, ":path", "/read") }},
		"read with padding": {before: func(id uint32) []byte { return ask(id, 0, ":path", "/read") }, padded: true},
		"reset": {
			before: func(id uint32) []byte { return ask(id, 0, ":path", "/wait") },
			behind: func(id uint32) []byte { return appendReset(nil, id, codeCancel) },
		},
		"more than announced": {before: func(id uint32) []byte { return ask(id, 0, ":path", "/wait", "content-length", "40000") }},
		"malformed":           {before: func(id uint32) []byte { return ask(id, 0, ":path", "") }},
		"refused":             {before: func(id uint32) []byte { return ask(id, 0, "te", "gzip") }},
	} {
		t.Run(name, func(t *testing.T) {
			r := visit(t, func(_ http.ResponseWriter, r *http.Request) {
				switch r.URL.Path {
				case "/read":
					_, _ = io.Copy(io.Discard, r.Body)
				case "/wait":
					<-r.Context().Done()
				}
			}, nil)
			window := defaultWindow
			await := func(n int) {
				for window < n {
					if kind, _, id, payload := r.next(); kind == frameWindow && id == 0 {
						window += int(binary.BigEndian.Uint32(payload))
						require.LessOrEqual(t, window, webWindow, "more comes back than was sent")
					}
				}
			}
			r.send(hello())
			for id := uint32(1); id < 2*4*webWindow/maxFrame/frames; id += 2 {
				r.send(c.before(id))
				for i := range frames {
					payload, flags := make([]byte, maxFrame), byte(0)
					if c.padded {
						payload[0], flags = 255, flagPadded
					}
					if i == frames-1 && c.behind == nil {
						flags |= flagEndStream
					}
					await(len(payload))
					r.send(frame(frameData, flags, id, payload...))
					window -= len(payload)
				}
				if c.behind != nil {
					r.send(c.behind(id))
				}
			}
			await(webWindow - webWindow/4)
		})
	}
}

// TestRapidResets opens requests that the client resets at once, or causes to be reset. The number of running handlers stays bounded.
func TestRapidResets(t *testing.T) {
	for name, ended := range map[string]func(id uint32) []byte{
		"by the client": func(id uint32) []byte { return appendReset(nil, id, codeCancel) },
		"by the server": func(id uint32) []byte { return frame(frameData, 0, id, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			w := new(waiting)
			r := visit(t, func(_ http.ResponseWriter, r *http.Request) { w.wait(r.Context()) }, nil)
			all := hello()
			for id := uint32(1); id < 10_000; id += 2 {
				all = append(append(all, ask(id, 0, "content-length", "0")...), ended(id)...)
			}
			r.through(all)
			require.LessOrEqual(t, w.most.Load(), int64(webStreams))
		})
	}
}

// TestFull keeps a client at its limit of requests: it can send the next as soon as it has a response.
func TestFull(t *testing.T) {
	const most = 3
	r := visit(t, func(http.ResponseWriter, *http.Request) {}, func(s *Server) { s.cfg.MaxStreams = most })
	r.send(hello())
	id := uint32(1)
	for ; id < 2*most; id += 2 {
		r.send(ask(id, flagEndStream))
	}
	for id < 10_000 {
		kind, flags, _, _ := r.next(frameSettings, frameWindow)
		require.EqualValues(t, frameHeaders, kind)
		require.NotZero(t, flags&flagEndStream)
		r.send(ask(id, flagEndStream))
		id += 2
	}
}

// TestContinue has a handler set headers before it reads a body that the client holds back. The interim response must not have them.
func TestContinue(t *testing.T) {
	r := visit(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("A", "b")
		if r.URL.Path == "/late" {
			_ = http.NewResponseController(w).Flush()
		}
		_, _ = io.Copy(w, r.Body)
	}, nil)
	r.send(hello(), ask(1, 0, "expect", "100-continue"))
	_, flags, _, payload := r.next(frameSettings, frameWindow)
	require.EqualValues(t, flagEndHeaders, flags)
	fields, err := r.decoder.DecodeFull(payload)
	require.NoError(t, err)
	require.Equal(t, []hpack.HeaderField{{Name: ":status", Value: "100"}}, fields)
	r.send(frame(frameData, flagEndStream, 1, 'x'))
	a := r.read(1)
	require.Equal(t, "b", a.fields[1]["a"])
	require.Equal(t, "x", string(a.data[1]))
	r.send(ask(3, 0, ":path", "/late", "expect", "100-continue"))
	kind, _, _, _ := r.next()
	require.EqualValues(t, frameHeaders, kind)
	r.send(frame(frameData, flagEndStream, 3, 'x'))
	require.Empty(t, r.read(3).fields[3], "an interim answer behind the answer")
}

// TestMemoryOfHeaders has a client send headers that should not be retained.
func TestMemoryOfHeaders(t *testing.T) {
	r := newRequestReader(1 << 20)
	fields := []string{strings.Repeat("a", 10_000), "b"}
	for range 2 * maxFields {
		fields = append(fields, "c", "d")
	}
	require.NoError(t, r.read(block(fields...)))
	require.Len(t, r.header(), 2)
	r.forget()
	require.LessOrEqual(t, cap(r.fields), maxFields)
	require.Equal(t, map[string]string{"c": "C"}, r.names)
}
