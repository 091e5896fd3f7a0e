package gateway_test

import (
	"fmt"
	"io"
	"net/http"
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
