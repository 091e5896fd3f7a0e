package gateway_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// comparison is a request that is sent directly and through the gateway.
type comparison struct {
	name      string
	request   string           // with \n for CRLF
	respond   http.HandlerFunc // nil sends an empty 200
	skipsBody bool             // the request's body is left to respond
	http1     bool             // it has no equivalent in HTTP/2, for either side

	// The lines that contain one of differs are not compared. With a reason, some of them must differ.
	reason  string
	differs []string
}

// The gateway describes the client in X-Forwarded-*, and the test's middleware sets a policy.
var addedHeaders = []string{"X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "Content-Security-Policy"}

const (
	getHead       = "GET / HTTP/1.1\nHost: web\n"
	postHead      = "POST / HTTP/1.1\nHost: web\n"
	chunkedField  = "Transfer-Encoding: chunked\n"
	expectedBody  = "Expect: 100-continue\nContent-Length: 4\n\n" + pauseMark + "body"
	upgradeFields = "Connection: Upgrade\nUpgrade: websocket\n\n"
)

var comparisons = []comparison{
	{name: "no optional headers", request: getHead + "\n"},
	{name: "escapes", request: "GET /a%2Fb//%7e;v=1/%25?z=1;a=%zz&&b=+%20 HTTP/1.1\nHost: web\n\n"},
	{name: "empty query", request: "GET //a/? HTTP/1.1\nHost: web\n\n"},
	{name: "unknown method", request: "PROPFIND / HTTP/1.1\nHost: web\nContent-Length: 2\n\nab"},
	{name: "GET with a body", request: getHead + "Content-Length: 2\n\nab"},
	{name: "empty POST", request: postHead + "Content-Length: 0\n\n"},
	{name: "empty DELETE", request: "DELETE / HTTP/1.1\nHost: web\nContent-Length: 0\n\n", http1: true},
	{name: "empty GET", request: getHead + "Content-Length: 0\n\n", http1: true},
	{name: "DELETE without a length", request: "DELETE / HTTP/1.1\nHost: web\n\n"},
	{name: "no chunks", request: postHead + chunkedField + "\n0\n\n"},
	{name: "slow chunks", request: postHead + chunkedField + "\n1\na\n" + pauseMark + "1\nb\n0\n\n"},
	{name: "slow upload", request: postHead + "Content-Length: 2\n\na" + pauseMark + "b"},
	{name: "request trailer", request: postHead + chunkedField + "Trailer: Sum\n\n1\na\n0\nSum: 1\n\n"},
	{
		name:    "repeated headers",
		request: getHead + "A: 2\nA: 1, 3\nEmpty:\nCookie: b=1; a=\"2\"\nUser-Agent: x\nAccept-Encoding: br\nTe: trailers\n\n",
	},
	{name: "repeated cookies", request: getHead + "Cookie: b=1\nCookie: a=2\n\n", http1: true},
	{name: "HTTP/1.0", request: "GET / HTTP/1.0\nHost: web\n\n", respond: replySlowly(), http1: true},

	{name: "continue", request: postHead + expectedBody, http1: true},
	{name: "no continue", request: postHead + expectedBody, respond: replyWith(401, "no"), skipsBody: true, http1: true},
	{name: "no continue on a kept connection", request: postHead + expectedBody, respond: rejectAndKeep, skipsBody: true, http1: true},
	{name: "continue twice", request: postHead + expectedBody, respond: continueLate, skipsBody: true, http1: true},
	// The HTTP/2 server of net/http hides Expect from its handler.
	{name: "continue in any protocol", request: postHead + expectedBody, differs: []string{"header Expect"}},
	{name: "hints", request: getHead + "\n", respond: sendHints},
	{name: "HEAD", request: "HEAD / HTTP/1.1\nHost: web\n\n", respond: serveFile},
	{name: "HEAD without a length", request: "HEAD / HTTP/1.1\nHost: web\n\n"},
	{name: "range", request: getHead + "Range: bytes=2-4\n\n", respond: serveFile},
	{name: "not modified", request: getHead + "If-None-Match: \"1\"\n\n", respond: serveFile},
	{name: "no content", request: getHead + "\n", respond: replyWith(204, "")},
	{name: "redirect", request: getHead + "\n", respond: replyWith(302, "", "Location", "../a", "Set-Cookie", "b=1", "Set-Cookie", "a=2")},
	{name: "compressed", request: getHead + "\n", respond: replyWith(200, "not really", "Content-Encoding", "gzip")},
	{
		name: "no type and date", request: getHead + "\n", respond: replyBare,
		reason: "a proxy must add a missing date: see RFC 9110, section 6.6.1", differs: []string{"Date"},
	},
	{name: "stream", request: getHead + "\n", respond: replySlowly()},
	{name: "events", request: getHead + "\n", respond: replySlowly("Content-Type", "text/event-stream")},
	{name: "stream with a length", request: getHead + "\n", respond: replySlowly("Content-Length", "2")},
	// Only in HTTP/2 can a response have both trailers and a length.
	{name: "response trailers", request: getHead + "\n", respond: replyWithTrailers, differs: []string{"header Content-Length"}},
	{name: "broken response", request: getHead + "\n", respond: breakOff, http1: true},
	{name: "early response", request: postHead + "Content-Length: 900000\n\na", respond: replyWith(413, "no"), skipsBody: true},
	{name: "full duplex", request: postHead + chunkedField + "\n1\na\n" + pauseMark + "1\nb\n0\n\n", respond: echoBytes, skipsBody: true},
	{
		name: "full duplex with a length", request: postHead + "Content-Length: 2\n\na" + pauseMark + "b",
		respond: echoBytes, skipsBody: true,
	},

	{name: "half-closed upgrade", request: getHead + upgradeFields + pauseMark + "late" + closeMark, respond: switchProtocols, http1: true},
	{
		name: "data before the upgrade", request: getHead + upgradeFields + "early" + pauseMark + closeMark,
		respond: switchProtocols, http1: true,
	},
	{
		name: "upgraded POST", request: postHead + "Content-Length: 2\n" + upgradeFields + "{}in" + pauseMark + closeMark,
		respond: switchProtocols, http1: true,
	},

	{
		name: "credentials", request: getHead + "Authorization: a\nImpersonate-User: b\nX-Remote-User: c\nCookie: keelson-session-1=d\n\n",
		reason: "a unit must not see the cluster's credentials", differs: []string{"Authorization", "Impersonate", "X-Remote", "Cookie"},
	},
	{
		name: "claimed address", request: getHead + "X-Real-Ip: a\nX_Forwarded_Port: 1\nForwarded: for=a\n\n",
		reason: "a unit takes these for the gateway's", differs: []string{"X-Real-Ip", "X_forwarded_port", "header Forwarded"},
	},
	{
		name: "two spellings", request: getHead + "X-Team: a\nX_Team: b\n\n",
		reason: "a CGI-style server would see another value than the route", differs: []string{"X_team"},
	},
	{
		name: "hop-by-hop headers", request: getHead + "Connection: A\nA: 1\nKeep-Alive: 5\n\n", http1: true,
		reason: "they describe one connection", differs: []string{"Connection", "header A", "Keep-Alive"},
	},
	{
		name: "h2c", request: getHead + "Connection: Upgrade\nUpgrade: h2c\n\n", http1: true,
		reason: "it would carry requests past the route", differs: []string{"Upgrade"},
	},
	{
		name: "unannounced trailer", request: postHead + chunkedField + "\n0\nSum: 1\n\n", http1: true,
		reason: "it could pass for a header that Rewrite has removed", differs: []string{"Sum"},
	},
	{
		name: "invalid characters", request: "GET /a%2Fb/{c} HTTP/1.1\nHost: web\n\n", http1: true,
		reason: "the route and the unit must see the same path", differs: []string{"GET /a%2Fb/"},
	},
	{
		name: "dot segment", request: "GET /a/../b HTTP/1.1\nHost: web\n\n",
		reason: "the unit would resolve it to a path that the route has not seen", differs: []string{"server: ", "client: "},
	},
	{
		name: "half-closed request", request: getHead + "\n" + closeMark, respond: replySlowly(), http1: true,
		reason: "net/http cannot tell it from a client that has left, whose request must end", differs: []string{"server: ", "client: "},
	},
}

func replyWith(code int, body string, header ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		for pair := range slices.Chunk(header, 2) {
			w.Header().Add(pair[0], pair[1])
		}
		w.WriteHeader(code)
		fmt.Fprint(w, body)
	}
}

func replyBare(w http.ResponseWriter, _ *http.Request) {
	w.Header()["Content-Type"], w.Header()["Date"] = nil, nil
	fmt.Fprint(w, "<html>")
}

func replyWithTrailers(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Trailer", "Announced")
	fmt.Fprint(w, "body")
	w.Header().Set("Announced", "1")
	w.Header().Set(http.TrailerPrefix+"Other", "2")
}

func replySlowly(header ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		replyWith(http.StatusOK, "", header...)(w, r)
		for _, part := range []string{"a", "b"} {
			w.(http.Flusher).Flush()
			time.Sleep(stepTime)
			fmt.Fprint(w, part)
		}
	}
}

func sendHints(w http.ResponseWriter, _ *http.Request) {
	w.WriteHeader(http.StatusProcessing)
	w.Header().Set("Link", "</a>")
	w.WriteHeader(http.StatusEarlyHints)
	time.Sleep(stepTime)
	w.Header().Del("Link")
}

func serveFile(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Etag", `"1"`)
	http.ServeContent(w, r, "a.txt", time.Time{}, strings.NewReader("0123456789"))
}

func echoBytes(w http.ResponseWriter, r *http.Request) {
	_ = http.NewResponseController(w).EnableFullDuplex()
	for b := make([]byte, 1); ; w.(http.Flusher).Flush() {
		if _, err := io.ReadFull(r.Body, b); err != nil {
			return
		}
		_, _ = w.Write(b)
	}
}

func hijacked(serve func(conn net.Conn, input io.Reader)) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		conn, buffered, _ := http.NewResponseController(w).Hijack()
		defer conn.Close()
		serve(conn, buffered)
	}
}

var (
	breakOff = hijacked(func(conn net.Conn, _ io.Reader) {
		writeRaw(conn, "HTTP/1.1 200 OK\nDate: now\nContent-Length: 9\n\npart")
	})
	rejectAndKeep = hijacked(func(conn net.Conn, _ io.Reader) {
		writeRaw(conn, "HTTP/1.1 417 No\nDate: now\nContent-Length: 2\n\nn"+pauseMark+"o")
	})
	continueLate = hijacked(func(conn net.Conn, _ io.Reader) {
		time.Sleep(stepTime / 2)
		writeRaw(conn, "HTTP/1.1 100 Continue\n\n"+pauseMark+"HTTP/1.1 204 No Content\nDate: now\n\n")
	})
)

func switchProtocols(w http.ResponseWriter, r *http.Request) {
	hijacked(func(conn net.Conn, input io.Reader) {
		writeRaw(conn, "HTTP/1.1 101 Switching Protocols\nConnection: Upgrade\nUpgrade: "+r.Header.Get("Upgrade")+"\n\n")
		all, _ := io.ReadAll(input)
		fmt.Fprint(conn, strings.ToUpper(string(all)))
	})(w, r)
}

// transcript makes the exchange on conn, and returns what both sides have seen.
func (c *comparison) transcript(conn net.Conn, http2 bool, handler *atomic.Value) (lines []string) {
	o := &transcriber{began: time.Now()}
	handler.Store(o.observe(c.respond, c.skipsBody))
	if http2 {
		o.sendHTTP2(conn, c.request)
	} else {
		o.sendHTTP1(conn, c.request)
	}
	_ = conn.Close()
	time.Sleep(3 * stepTime)
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, line := range o.server {
		lines = append(lines, "server: "+line)
	}
	for _, line := range o.client {
		lines = append(lines, "client: "+line)
	}
	return without(lines, addedHeaders...)
}

func without(lines []string, parts ...string) []string {
	return slices.DeleteFunc(slices.Clone(lines), func(line string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(line, part) })
	})
}

func TestARequestThroughTheGatewayIsLikeADirectOne(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		var handler atomic.Value
		s.handler = func(w http.ResponseWriter, r *http.Request) { handler.Load().(http.HandlerFunc)(w, r) }
		s.start("web", serving(0))
		listener, server := memnet.Listen("web:80"), &http.Server{Handler: s.handler, Protocols: bothProtocols()}
		go func() { _ = server.Serve(listener) }()
		defer server.Close()
		for _, http2 := range []struct{ client, unit bool }{{}, {client: true}, {unit: true}, {client: true, unit: true}} {
			f := s.frontFor(func(target *gateway.Target) {
				target.HTTP2 = http2.unit
				target.OnResponse = func(kind.Instance, *http.Response) { time.Sleep(time.Millisecond) } // as if the gateway were busy
			}, gateway.Config{})
			for _, c := range comparisons {
				if c.http1 && (http2.client || http2.unit) {
					continue
				}
				conn, err := listener.DialContext(t.Context(), "tcp", "web:80")
				require.NoError(t, err)
				direct := c.transcript(conn, http2.client, &handler)
				conn, err = f.dial(t.Context(), "tcp", "")
				require.NoError(t, err)
				proxied := c.transcript(conn, http2.client, &handler)
				name := fmt.Sprintf("%s, HTTP/2: %+v", c.name, http2)
				assert.Equal(t, without(direct, c.differs...), without(proxied, c.differs...), name)
				if c.reason != "" {
					assert.NotEqual(t, direct, proxied, "%s: %s", name, c.reason)
				}
			}
		}
	})
}

type slowBody struct{ io.ReadCloser }

func (b slowBody) Read(p []byte) (int, error) {
	time.Sleep(time.Second)
	return b.ReadCloser.Read(p)
}

func TestABusyGatewayLeavesAnEmptyResponseInOneFrame(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, _ *http.Request) { w.Header()["Content-Length"] = nil }
		s.start("web", serving(0))
		f := s.frontFor(func(target *gateway.Target) {
			target.OnResponse = func(_ kind.Instance, response *http.Response) { response.Body = slowBody{ReadCloser: response.Body} }
		}, gateway.Config{})
		f.useHTTP2()
		response, err := f.Get("http://web?h2")
		require.Equal(t, "200 ", summarize(response, err))
		require.Zero(t, response.ContentLength, "it is -1 unless the headers end the stream")
	})
}

// frontFor returns a gateway whose route changes each target.
func (s *service) frontFor(change func(*gateway.Target), cfg gateway.Config) *front {
	route := func(r *http.Request) (gateway.Target, error) {
		target, err := s.route(r)
		change(&target)
		return target, err
	}
	return s.frontWith(s.self.Client(), route, cfg)
}
