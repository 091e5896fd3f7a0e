package transport_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/textproto"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/store/etcdapi/transport"
)

// web serves h over TLS with this package or with package net/http, and returns an HTTP/2 client for it.
func web(t testing.TB, ours bool, h http.Handler, with func(*http.Server)) (*http.Client, string) {
	server := httptest.NewUnstartedServer(h)
	server.EnableHTTP2 = true
	server.Config.ErrorLog = nil
	if with != nil {
		with(server.Config)
	}
	if ours {
		require.NoError(t, transport.Attach(server.Config))
		server.TLS = &tls.Config{NextProtos: []string{transport.HTTP2}}
	}
	server.StartTLS()
	t.Cleanup(server.Close)
	client := server.Client()
	if tr, ok := client.Transport.(*http.Transport); ok {
		tr.DisableCompression = true
		t.Cleanup(tr.CloseIdleConnections)
	}
	return client, server.URL
}

// TestAsNetHTTP sends the same requests to the same handlers through this package and through net/http, and checks that clients and
// handlers see no difference.
func TestAsNetHTTP(t *testing.T) {
	large := bytes.Repeat([]byte("0123456789abcdef"), 1<<16)
	cases := map[string]struct {
		method, path string
		header       http.Header
		body         func() io.Reader
		handler      http.HandlerFunc
	}{
		"nothing": {handler: func(http.ResponseWriter, *http.Request) {}},
		"text":    {handler: func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "hello") }},
		"html":    {handler: func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>") }},
		"a path":  {path: "/a%2Fb/../c?q=1&q=%20#f", handler: func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "hello") }},
		"headers": {
			header: http.Header{"Accept": {"a", "b"}, "Cookie": {"a=1", "b=2"}, "X-Long": {strings.Repeat("x", 30_000)}},
			handler: func(w http.ResponseWriter, _ *http.Request) {
				w.Header()["X-Two"] = []string{"1", "2"}
				w.Header().Set("Connection", "keep-alive")
				w.Header().Set("Bad Name", "x")
				w.Header().Set("X-Bad", "a\nb")
				w.Header().Set("X-Long", strings.Repeat("y", 40_000))
				w.WriteHeader(http.StatusCreated)
				w.Header().Set("X-Late", "x")
				w.WriteHeader(http.StatusAccepted)
			},
		},
		"head": {method: http.MethodHead, handler: func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "hello") }},
		"head with a length": {method: http.MethodHead, handler: func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "5")
		}},
		"no content": {method: http.MethodDelete, handler: func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusNoContent)
			_, err := w.Write([]byte("x"))
			if !errors.Is(err, http.ErrBodyNotAllowed) {
				panic(err)
			}
		}},
		"not modified": {handler: func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNotModified) }},
		"large":        {handler: func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(large) }},
		"in pieces": {handler: func(w http.ResponseWriter, _ *http.Request) {
			for i := range 100 {
				_, _ = w.Write(large[i : i+i*100])
				if i%10 == 0 {
					_ = http.NewResponseController(w).Flush()
				}
			}
		}},
		"a bad length": {handler: func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "x")
			fmt.Fprint(w, "hello")
		}},
		"a type": {handler: func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			w.Header().Set("Date", "today")
			fmt.Fprint(w, "{}")
		}},
		"an encoding": {handler: func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Encoding", "x")
			fmt.Fprint(w, "hello")
		}},
		"echo":          {method: http.MethodPost, body: func() io.Reader { return strings.NewReader("hello") }, handler: echoed},
		"echo much":     {method: http.MethodPost, body: func() io.Reader { return bytes.NewReader(large) }, handler: echoed},
		"echo unknown":  {method: http.MethodPut, body: func() io.Reader { return io.MultiReader(bytes.NewReader(large[:70_000])) }, handler: echoed},
		"not read":      {method: http.MethodPost, body: func() io.Reader { return strings.NewReader("hello") }, handler: func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "no") }},
		"much not read": {method: http.MethodPost, body: func() io.Reader { return bytes.NewReader(large) }, handler: func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "no") }},
		"expected": {
			method: http.MethodPost, body: func() io.Reader { return strings.NewReader("hello") }, header: http.Header{"Expect": {"100-continue"}}, handler: echoed,
		},
		"refused": {
			method: http.MethodPost, body: func() io.Reader { return bytes.NewReader(large) }, header: http.Header{"Expect": {"100-continue"}},
			handler: func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) },
		},
		"trailers": {handler: func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Trailer", "X-Sum, X-Not-Set")
			fmt.Fprint(w, "hello")
			w.Header().Set("X-Sum", "5")
			w.Header().Set(http.TrailerPrefix+"X-More", "6")
		}},
		"trailers without a body": {handler: func(w http.ResponseWriter, _ *http.Request) { w.Header().Set(http.TrailerPrefix+"X-More", "6") }},
		"early hints": {handler: func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Link", "</style.css>")
			w.WriteHeader(http.StatusEarlyHints)
			w.WriteHeader(http.StatusOK)
		}},
		"aborted":       {handler: func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }},
		"aborted later": {handler: func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(large); panic(http.ErrAbortHandler) }},
		"connect":       {method: http.MethodConnect, handler: func(w http.ResponseWriter, r *http.Request) { w.WriteHeader(http.StatusMethodNotAllowed) }},
		"options":       {method: http.MethodOptions, path: "*", handler: func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.URL.Path) }},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			var seen [2]string
			for i, ours := range []bool{false, true} {
				var asked string
				client, url := web(t, ours, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					asked = described(r)
					c.handler(w, r)
				}), nil)
				var body io.Reader // not shared: the client may still be reading it when the response arrives
				if c.body != nil {
					body = c.body()
				}
				var hints []string
				ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{Got1xxResponse: func(code int, h textproto.MIMEHeader) error {
					hints = append(hints, fmt.Sprint(code, h))
					return nil
				}})
				req, err := http.NewRequestWithContext(ctx, c.method, url, body)
				require.NoError(t, err)
				if c.path == "*" {
					req.URL.Opaque = "*"
				} else if c.path != "" {
					req, err = http.NewRequestWithContext(ctx, c.method, url+c.path, body)
					require.NoError(t, err)
				}
				for name, values := range c.header {
					req.Header[name] = values
				}
				res, err := client.Do(req)
				if err != nil {
					seen[i] = asked + "\n" + strings.ReplaceAll(err.Error(), url, "")
					continue
				}
				content, err := io.ReadAll(res.Body)
				require.NoError(t, res.Body.Close())
				if res.Header.Get("Date") != "today" {
					_, err := http.ParseTime(res.Header.Get("Date"))
					require.NoError(t, err)
					res.Header.Del("Date")
				}
				seen[i] = fmt.Sprintf("%s\n%v\n%s %d %v %v %d bytes %.100s %v", asked, hints, res.Proto, res.StatusCode, res.Header, res.Trailer, len(content), content, err)
			}
			require.Equal(t, seen[0], seen[1])
		})
	}
}

func echoed(w http.ResponseWriter, r *http.Request) {
	if _, err := io.Copy(w, r.Body); err != nil {
		panic(err)
	}
}

// described returns what a handler sees of a request.
func described(r *http.Request) string {
	r.Header.Del("User-Agent")
	_, local := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	_, server := r.Context().Value(http.ServerContextKey).(*http.Server)
	_, _, err := net.SplitHostPort(r.RemoteAddr)
	return fmt.Sprintf("%s %v %q %s %d %v %v %v %t %t %t %v %v", r.Method, r.URL.RequestURI(), r.URL.Path, r.Proto, r.ContentLength, r.Header, r.Trailer, r.TransferEncoding,
		r.TLS != nil && r.TLS.NegotiatedProtocol == "h2", local, server, err, strings.HasPrefix(r.Host, "127.0.0.1:"))
}

// TestMoreThanAnnounced checks that the handler gets an error, as with HTTP/1.1, and that the client does not mistake a partial body for
// the whole.
func TestMoreThanAnnounced(t *testing.T) {
	failed := make(chan error, 1)
	client, url := web(t, true, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "3")
		_, err := w.Write([]byte("four"))
		failed <- err
	}), nil)
	res, err := client.Get(url)
	require.NoError(t, err)
	require.ErrorIs(t, <-failed, http.ErrContentLength)
	_, err = io.ReadAll(res.Body)
	require.ErrorIs(t, err, io.ErrUnexpectedEOF)
	require.NoError(t, res.Body.Close())
}

func TestRequestTrailers(t *testing.T) {
	for _, ours := range []bool{false, true} {
		client, url := web(t, ours, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			before := fmt.Sprint(r.Trailer)
			content, err := io.ReadAll(r.Body)
			fmt.Fprint(w, before, string(content), err, " ", r.Trailer)
		}), nil)
		body, in := io.Pipe()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, body)
		require.NoError(t, err)
		req.Trailer = http.Header{"X-Sum": nil}
		go func() {
			fmt.Fprint(in, "hello")
			req.Trailer["X-Sum"] = []string{"5"}
			_ = in.Close()
		}()
		res, err := client.Do(req)
		require.NoError(t, err)
		content, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		require.Equal(t, "map[X-Sum:[]]hello<nil> map[X-Sum:[5]]", string(content))
		require.NoError(t, res.Body.Close())
	}
}

// TestClientGoes checks that the handler's context is canceled, and that its writes and reads fail.
func TestClientGoes(t *testing.T) {
	ended := make(chan []error, 1)
	client, url := web(t, true, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		_ = control.Flush()
		_, failed := r.Body.Read(make([]byte, 1))
		<-r.Context().Done()
		_, err := w.Write(make([]byte, 100_000))
		ended <- []error{failed, err, control.Flush()}
	}), nil)
	body, in := io.Pipe()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, body)
	require.NoError(t, err)
	res, err := client.Do(req)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
	for _, err := range <-ended {
		require.Error(t, err)
	}
	require.NoError(t, in.Close())
}

// TestWebDeadlines checks that a body that does not arrive, or a client that does not read, fails the blocked call but not the connection.
func TestWebDeadlines(t *testing.T) {
	failed := make(chan error, 2)
	client, url := web(t, true, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		switch r.URL.Path {
		case "/read":
			require.NoError(t, control.SetReadDeadline(time.Now().Add(10*time.Millisecond)))
			_, err := io.ReadAll(r.Body)
			failed <- err
		case "/write":
			require.NoError(t, control.SetWriteDeadline(time.Now().Add(50*time.Millisecond)))
			var err error
			for err == nil {
				_, err = w.Write(make([]byte, 1<<20))
			}
			failed <- err
		}
	}), nil)
	body, in := io.Pipe()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url+"/read", body)
	require.NoError(t, err)
	res, err := client.Do(req)
	require.NoError(t, err)
	require.ErrorIs(t, <-failed, os.ErrDeadlineExceeded)
	require.NoError(t, res.Body.Close())
	require.NoError(t, in.Close())

	res, err = client.Get(url + "/write")
	require.NoError(t, err)
	require.ErrorIs(t, <-failed, os.ErrDeadlineExceeded)
	_, err = io.Copy(io.Discard, res.Body)
	require.ErrorContains(t, err, "INTERNAL_ERROR")
	require.NoError(t, res.Body.Close())

	res, err = client.Get(url)
	require.NoError(t, err)
	require.NoError(t, res.Body.Close())
}

// TestWebShutdown checks that requests in progress complete, and that their connections are then closed.
func TestWebShutdown(t *testing.T) {
	began, end := make(chan bool), make(chan bool)
	var server *http.Server
	client, url := web(t, true, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		began <- true
		<-end
		fmt.Fprint(w, "done")
	}), func(s *http.Server) { server = s })
	answered := make(chan string, 1)
	go func() {
		res, err := client.Get(url)
		if err != nil {
			answered <- err.Error()
			return
		}
		defer res.Body.Close()
		content, err := io.ReadAll(res.Body)
		answered <- fmt.Sprint(string(content), err)
	}()
	<-began
	over := make(chan error, 1)
	go func() { over <- server.Shutdown(t.Context()) }()
	select {
	case err := <-over:
		t.Fatal("shut down with a request under way", err)
	case <-time.After(20 * time.Millisecond):
	}
	close(end)
	require.Equal(t, "done<nil>", <-answered)
	require.NoError(t, <-over)
}

// door is an in-memory listener whose connections stay open when it closes, as those of a socket do.
type door struct {
	came   chan net.Conn
	closed chan struct{}
}

func (d door) Accept() (net.Conn, error) {
	select {
	case c := <-d.came:
		return c, nil
	case <-d.closed:
		return nil, net.ErrClosed
	}
}

func (d door) dial(context.Context, string, string) (net.Conn, error) {
	ours, theirs := memnet.Pipe()
	d.came <- ours
	return theirs, nil
}

func (d door) Close() error {
	select {
	case <-d.closed:
	default:
		close(d.closed)
	}
	return nil
}

func (d door) Addr() net.Addr { return memnet.Addr("server") }

// TestIdleConnectionEndsAtOnce has a client keep its connection open, as clients do, when the server shuts down. In virtual time, the
// shutdown must not wait at all.
func TestIdleConnectionEndsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Proto) }))
		require.NoError(t, server.Listener.Close())
		listener := door{make(chan net.Conn), make(chan struct{})}
		server.Listener, server.EnableHTTP2, server.TLS = listener, true, &tls.Config{NextProtos: []string{transport.HTTP2}}
		require.NoError(t, transport.Attach(server.Config))
		server.StartTLS()
		defer server.Close()
		client := server.Client()
		client.Transport.(*http.Transport).DialContext = listener.dial
		res, err := client.Get("https://example.com/")
		require.NoError(t, err)
		content, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		require.Equal(t, "HTTP/2.0", string(content))
		synctest.Wait()
		start := time.Now()
		require.NoError(t, server.Config.Shutdown(t.Context()))
		require.Less(t, time.Since(start), 100*time.Millisecond, "net/http looks every few milliseconds whether they have ended")
	})
}

// TestConnState checks that a connection is active while it has requests. Changes during a call of the hook may not be reported, so each
// state is awaited before the next.
func TestConnState(t *testing.T) {
	now := make(chan http.ConnState, 10)
	next := func(want ...http.ConnState) {
		for _, state := range want {
			assert.Equal(t, state, <-now)
		}
	}
	first := true
	client, url := web(t, true, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if first {
			next(http.StateNew, http.StateActive, http.StateIdle)
			first = false
		}
		next(http.StateActive)
	}), func(s *http.Server) {
		s.ConnState = func(_ net.Conn, state http.ConnState) { now <- state }
	})
	for range 2 {
		res, err := client.Get(url)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		next(http.StateIdle)
	}
}

func TestAttachTwice(t *testing.T) {
	server := &http.Server{}
	require.NoError(t, transport.Attach(server))
	require.ErrorIs(t, transport.Attach(server), transport.ErrAttached)
}

// TestSlowAnswer has a handler write a lot and keep running. The client must not have to wait for the end.
func TestSlowAnswer(t *testing.T) {
	for name, write := range map[string]func(http.ResponseWriter){
		"at once": func(w http.ResponseWriter) { _, _ = w.Write(make([]byte, 50_000)) },
		"in pieces": func(w http.ResponseWriter) {
			for range 10 {
				_, _ = w.Write(make([]byte, 5_000))
			}
		},
		"after a flush": func(w http.ResponseWriter) {
			_ = http.NewResponseController(w).Flush()
			_, _ = w.Write(make([]byte, 50_000))
		},
	} {
		t.Run(name, func(t *testing.T) {
			for _, ours := range []bool{false, true} {
				came := make(chan bool)
				client, url := web(t, ours, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					write(w)
					<-came
				}), nil)
				res, err := client.Get(url)
				require.NoError(t, err)
				_, err = io.ReadFull(res.Body, make([]byte, 10_000))
				require.NoError(t, err)
				close(came)
				require.NoError(t, res.Body.Close())
			}
		})
	}
}
