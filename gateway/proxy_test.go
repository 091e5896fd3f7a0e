package gateway_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/gateway"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

func TestQueriesAndHeadersPassUnchanged(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Query().Has("hints") {
				w.WriteHeader(http.StatusEarlyHints)
			}
			if r.URL.Path == "/abort" {
				panic(http.ErrAbortHandler)
			}
			w.Header()["Content-Type"] = r.URL.Query()["type"]
			fmt.Fprint(w, "<html>", r.RequestURI)
		}
		s.start("web", serving(0))
		f := s.front(gateway.Config{})
		for _, c := range []struct {
			uri, want string
			types     []string
		}{
			{uri: "/a%2Fb//c?z=1&p=x;a=log&q=100%", want: "200 <html>/a%2Fb//c?z=1&p=x;a=log&q=100%"},
			{uri: "/?hints", want: "200 <html>/?hints"},
			{uri: "/?type=a/b", want: "200 <html>/?type=a/b", types: []string{"a/b"}},
			{uri: "/abort?hints", want: "502 the unit has not sent a valid response", types: []string{"text/plain; charset=utf-8"}},
		} {
			response, err := f.Get("http://web" + c.uri)
			require.Equal(t, c.want, summarize(response, err))
			require.Equal(t, []string{"sandbox"}, response.Header["Content-Security-Policy"], c.uri)
			require.Equal(t, c.types, response.Header["Content-Type"], c.uri)
		}
	})
}

func TestAnUpgradedConnectionCanBeHalfClosed(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, _ *http.Request) {
			conn, buffered, _ := http.NewResponseController(w).Hijack()
			defer func() { _ = conn.Close() }()
			fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
			input, _ := io.ReadAll(buffered)
			time.Sleep(time.Minute)
			fmt.Fprint(conn, strings.ToUpper(string(input)))
		}
		s.start("web", serving(10*time.Second))
		conn, err := s.front(gateway.Config{}).dial(t.Context(), "tcp", "")
		require.NoError(t, err)
		fmt.Fprint(conn, "GET / HTTP/1.1\r\nHost: web\r\nConnection: keep-alive, Upgrade\r\nUpgrade: websocket\r\n\r\n")
		s.Advance(time.Second)
		fmt.Fprint(conn, "last words")
		require.NoError(t, conn.(*memnet.Conn).CloseWrite())
		output, err := io.ReadAll(conn)
		require.NoError(t, err)
		require.Contains(t, string(output), "\r\n\r\nLAST WORDS")
		require.NoError(t, conn.Close())
		s.Advance(11 * time.Second)
		require.True(t, s.status("web").Asleep())
	})
}

// closeWhenIdle serves like uvicorn, which closes a connection that has been idle for 5 s.
func closeWhenIdle(w http.ResponseWriter, _ *http.Request) {
	conn, buffered, _ := http.NewResponseController(w).Hijack()
	defer func() { _ = conn.Close() }()
	for err := error(nil); err == nil; _, err = http.ReadRequest(buffered.Reader) {
		fmt.Fprint(conn, "HTTP/1.1 204 No Content\r\n\r\n")
		_ = conn.SetReadDeadline(time.Now().Add(5 * time.Second))
	}
}

func TestTheGatewayGivesUpAnIdleConnectionBeforeCommonServersDo(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = closeWhenIdle
		s.start("web", serving(0))
		f := s.front(gateway.Config{})
		require.Equal(t, "204 ", f.post("web", ""))
		s.Advance(4900 * time.Millisecond)
		s.machine.Cut() // the request takes 200 ms to arrive
		result := make(chan string, 1)
		go func() { result <- f.post("web", "") }()
		s.Advance(200 * time.Millisecond)
		s.machine.Heal()
		require.Equal(t, "204 ", <-result)
	})
}

// respondRaw sends the parameter "status" without reading the request's body, and closes the connection.
func respondRaw(w http.ResponseWriter, r *http.Request) {
	conn, _, _ := http.NewResponseController(w).Hijack()
	fmt.Fprintf(conn, "HTTP/1.1 %s Text\r\nContent-Length: 2\r\nConnection: close\r\n\r\nno", r.URL.Query().Get("status"))
	_ = conn.Close()
}

func TestEarlyAndInvalidResponses(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = respondRaw
		s.start("web", serving(0))
		f := s.front(gateway.Config{})
		for _, status := range []string{"099", "000"} {
			require.Equal(t, "502 the unit has not sent a valid response", f.get("web?status="+status))
		}
		g, err := gateway.New(s.Client(), apps.Kind(), s.route, gateway.Config{})
		require.NoError(t, err)
		upload := strings.Repeat("x", 20<<20)
		for range 40 {
			w := httptest.NewRecorder()
			g.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "http://web?status=413", strings.NewReader(upload)))
			require.Equal(t, "413 no", fmt.Sprint(w.Code, " ", w.Body))
		}
		s.Advance(time.Minute)
	})
}

func TestTrailersOfRequestsAndHintsForOldClients(t *testing.T) {
	inService(t, func(t *testing.T, s *service) {
		s.handler = func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			w.WriteHeader(http.StatusEarlyHints)
			fmt.Fprint(w, r.Trailer)
		}
		s.start("web", serving(0))
		f := s.front(gateway.Config{})
		for range 2 {
			for _, url := range []string{"http://web", "http://web?h2"} {
				r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, io.MultiReader(strings.NewReader("body")))
				require.NoError(t, err)
				r.Trailer = http.Header{"Checksum": {"42"}, "X-Remote-User": {"admin"}}
				require.Equal(t, "200 map[Checksum:[42]]", summarize(f.Do(r)), url)
			}
			f.useHTTP2()
		}
		conn, err := f.dial(t.Context(), "tcp", "")
		require.NoError(t, err)
		fmt.Fprint(conn, "GET / HTTP/1.0\r\nHost: web\r\n\r\n")
		require.Equal(t, "200 map[]", summarize(http.ReadResponse(bufio.NewReader(conn), nil)))
		require.NoError(t, conn.Close())
	})
}
