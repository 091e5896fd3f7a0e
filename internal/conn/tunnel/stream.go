package tunnel

import (
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/internal/conn/duplex"
	"github.com/keelson-dev/keelson/internal/conn/streamlimit"
)

const (
	maxStreams = streamlimit.Total

	// scopeHeader has the streamlimit.Scope of a 429.
	scopeHeader = "Keelson-Limit"

	// The client pings first, so that an idle connection has one ping in each interval and not two.
	clientPingAfter = 20 * time.Second
	serverPingAfter = 25 * time.Second
	pingTimeout     = 10 * time.Second
)

func http2Config(pingAfter time.Duration) (*http.Protocols, *http.HTTP2Config) {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true) // the connections have TLS already
	return &protocols, &http.HTTP2Config{
		MaxConcurrentStreams: maxStreams, MaxReadFrameSize: 32 << 10, SendPingTimeout: pingAfter, PingTimeout: pingTimeout,
		MaxReceiveBufferPerStream:     maxWindow,
		MaxReceiveBufferPerConnection: maxWindow * maxStreams, // stalled streams can never use it up
	}
}

func newTransport(dial func(ctx context.Context, network, address string) (net.Conn, error)) *http.Transport {
	t := &http.Transport{DialContext: dial, DisableCompression: true, MaxResponseHeaderBytes: 4 << 10}
	t.Protocols, t.HTTP2 = http2Config(clientPingAfter)
	return t
}

// serveStreams is the HTTP/2 server of one connection, until that breaks or ctx is canceled.
func serveStreams(ctx context.Context, conn *windowConn, handler http.HandlerFunc) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer func() { _ = conn.Close() }()
	single := newListener()
	defer duplex.CloseOnCancel(ctx, single)()
	go single.deliver(&cancelConn{conn, cancel})
	server := &http.Server{Handler: handler, ErrorLog: log.New(io.Discard, "", 0)}
	server.Protocols, server.HTTP2 = http2Config(serverPingAfter)
	_ = server.Serve(single) // fails only because the listener is closed
}

// openStream opens a stream and returns it as a connection. ctx bounds only the opening. Closing the connection resets the stream.
func openStream(ctx context.Context, over windowClient, host, key string, header http.Header) (net.Conn, error) {
	lifetime, cancel := context.WithCancel(context.Background())
	detach := context.AfterFunc(ctx, cancel)
	near, far := duplex.Pipe()                              // the pipe adds deadlines
	context.AfterFunc(lifetime, func() { _ = far.Close() }) // the transport does not see a cancellation while it reads
	target := &url.URL{Scheme: "http", Host: host, Path: "/" + key}
	req := &http.Request{Method: http.MethodPost, URL: target, Header: header, Body: requestBody{far}}
	resp, err := over.RoundTrip(req.WithContext(lifetime)) //nolint:bodyclose // CloseOnCancel does
	if err == nil && resp.StatusCode == http.StatusTooManyRequests {
		message, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10)) // the status is enough
		_ = resp.Body.Close()
		err = streamlimit.Scope(resp.Header.Get(scopeHeader)).Exceeded(strings.TrimSpace(string(message)))
	}
	if canceled := !detach(); err == nil && (canceled || resp.StatusCode != http.StatusOK) {
		_ = resp.Body.Close()
		err = errNoTunnel
	}
	if err != nil {
		cancel()
		return nil, err
	}
	go func() {
		defer duplex.CloseOnCancel(lifetime, resp.Body)()
		_, _ = io.Copy(far, resp.Body) // the protocol on top notices a stream that ends early
		_ = far.Close()
	}()
	return &cancelConn{near, cancel}, nil
}

// requestBody holds the data that the caller of openStream writes. The caller's writes continue after the receiver has stopped reading,
// since the receiver's output may still be on its way.
type requestBody struct{ *duplex.PipeEnd }

func (b requestBody) Close() error {
	b.DiscardInput()
	return nil
}

// ask sends a query, which opens no stream. It returns the status code of the response, or 0 without one.
func ask(ctx context.Context, over http.RoundTripper, host string, query url.Values) int {
	target := &url.URL{Scheme: "http", Host: host, Path: "/", RawQuery: query.Encode()}
	req := &http.Request{Method: http.MethodGet, URL: target, Header: http.Header{}}
	resp, err := over.RoundTrip(req.WithContext(ctx))
	if err != nil {
		return 0
	}
	_ = resp.Body.Close() // it is empty
	return resp.StatusCode
}

// rejectStream passes the error of a limit to openStream.
func rejectStream(w http.ResponseWriter, err error) {
	w.Header().Set(scopeHeader, string(streamlimit.ScopeOf(err)))
	http.Error(w, err.Error(), http.StatusTooManyRequests)
}

// acceptStream tells openStream that the stream is open.
func acceptStream(w http.ResponseWriter) error { return http.NewResponseController(w).Flush() }

// relayStream connects an accepted stream with conn, until either ends. It closes conn.
func relayStream(w http.ResponseWriter, r *http.Request, body io.Reader, conn net.Conn) {
	defer duplex.CloseOnCancel(r.Context(), conn)()
	duplex.Relay(serverStream{body, r.Body, w}, conn, conn)
}

// serverStream is a request's body and its unbuffered response.
type serverStream struct {
	io.Reader
	io.Closer
	response http.ResponseWriter
}

func (s serverStream) Write(p []byte) (int, error) {
	n, err := s.response.Write(p)
	if err != nil {
		return n, err
	}
	return n, http.NewResponseController(s.response).Flush()
}

// cancelConn cancels a context when it is closed.
type cancelConn struct {
	net.Conn
	cancel context.CancelFunc
}

func (c *cancelConn) Close() error {
	defer c.cancel()
	return c.Conn.Close()
}
