package flow_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/apiserver/flow"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// TestListener has many connections that say nothing, and some that do.
func TestListener(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner := memnet.Listen("api")
		l := flow.NewListener(inner, 3)
		hold := make(chan struct{})
		server := &http.Server{ConnState: l.ConnState, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/long" {
				<-hold
			}
		})}
		served := make(chan error, 1)
		go func() { served <- server.Serve(l) }()
		dial := func() net.Conn {
			c, err := inner.Dial(context.Background())
			require.NoError(t, err)
			synctest.Wait()
			return c
		}
		ask := func(c net.Conn, path string) {
			_, err := io.WriteString(c, "GET "+path+" HTTP/1.1\r\nHost: api\r\n\r\n")
			require.NoError(t, err)
			synctest.Wait()
		}
		answered := func(c net.Conn) {
			t.Helper()
			resp, err := http.ReadResponse(bufio.NewReader(c), nil)
			require.NoError(t, err)
			require.Equal(t, http.StatusOK, resp.StatusCode)
			require.NoError(t, resp.Body.Close())
		}
		ended := func(c net.Conn) {
			t.Helper()
			_, err := c.Read(make([]byte, 1))
			require.ErrorIs(t, err, io.EOF)
		}

		first, silent := dial(), dial()
		ask(first, "/long")
		second := dial()
		ask(second, "/")
		answered(second) // and is idle, for less long than the silent one
		third := dial()
		ended(silent)
		ask(third, "/long")
		fourth := dial()
		ended(second)
		ask(fourth, "/long")

		last := dial() // for which there is no room until a request ends
		ask(last, "/")
		close(hold)
		synctest.Wait()
		answered(last)
		alive := 0
		for _, c := range []net.Conn{first, third, fourth} {
			answered(c) // no request was given up
			if _, err := io.WriteString(c, "GET / HTTP/1.1\r\nHost: api\r\n\r\n"); err == nil {
				alive++
			}
		}
		require.Equal(t, 2, alive, "one gave way to the last")

		require.NoError(t, server.Close())
		require.ErrorIs(t, <-served, http.ErrServerClosed)
	})
}

// TestListenerEndsWhileFull closes it while a connection waits for room.
func TestListenerEndsWhileFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner := memnet.Listen("api")
		l := flow.NewListener(inner, 1)
		_, err := inner.Dial(t.Context())
		require.NoError(t, err)
		busy, err := l.Accept()
		require.NoError(t, err)
		l.ConnState(busy, http.StateActive)
		_, err = inner.Dial(t.Context())
		require.NoError(t, err)
		accepted := make(chan error, 1)
		go func() {
			_, err := l.Accept()
			accepted <- err
		}()
		synctest.Wait()
		require.NoError(t, l.Close())
		require.ErrorIs(t, <-accepted, net.ErrClosed)
		require.NoError(t, busy.Close())
	})
}

// Each client keeps its connection for its next request. The second one gets the place of the first.
func ExampleListener() {
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	l := flow.NewListener(inner, 1)
	server := &http.Server{ConnState: l.ConnState, Handler: http.NotFoundHandler()}
	done := make(chan error, 1)
	go func() { done <- server.Serve(l) }()
	for range 2 {
		transport := &http.Transport{}
		defer transport.CloseIdleConnections()
		resp, err := (&http.Client{Transport: transport}).Get("http://" + inner.Addr().String())
		if err != nil {
			log.Fatal(err)
		}
		_ = resp.Body.Close()
		fmt.Println(resp.Status)
	}
	_ = server.Close()
	fmt.Println(<-done)
	// Output:
	// 404 Not Found
	// 404 Not Found
	// http: Server closed
}
