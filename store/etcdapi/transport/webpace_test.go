package transport

import (
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2/hpack"
)

// visitBubble is visit in a bubble with virtual time.
func visitBubble(t *testing.T, web *http.Server, h http.HandlerFunc, test func(t *testing.T, s *Server, r raw)) {
	synctest.Test(t, func(t *testing.T) {
		server, err := attach(web)
		require.NoError(t, err)
		ours, theirs := net.Pipe()
		ended := server.receive(ours, h)
		defer func() {
			_ = theirs.Close()
			<-ended
		}()
		test(t, server, raw{theirs, t, hpack.NewDecoder(4096, nil)})
	})
}

// eager makes the client buffer incoming data before the test reads it, as a socket does: a pipe has no buffer.
func (r raw) eager() raw {
	room := &room{Conn: r.Conn, came: make(chan []byte, 10_000)}
	go func() {
		defer close(room.came)
		for {
			b := make([]byte, readBuffer)
			n, err := room.Conn.Read(b)
			if err != nil {
				return
			}
			room.came <- b[:n]
		}
	}()
	r.Conn = room
	return r
}

// every sends the same data repeatedly until stop is called, which waits for that.
func (r raw) every(pause time.Duration, said []byte) (stop func()) {
	over, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for {
			select {
			case <-time.After(pause):
			case <-over:
				return
			}
			if len(said) > 0 {
				_, _ = r.Write(said)
			}
		}
	}()
	return func() {
		close(over)
		<-ended
	}
}

type room struct {
	net.Conn
	came chan []byte
	rest []byte
}

func (r *room) Read(b []byte) (n int, err error) {
	if len(r.rest) == 0 {
		r.rest = <-r.came
	}
	if len(r.rest) == 0 {
		return 0, io.EOF
	}
	n = copy(b, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// only returns the server's connection.
func (s *Server) only() (c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c = range s.conns {
	}
	return c
}

// wide is a greeting with a large window.
func wide() []byte {
	return append(append([]byte(preface), appendSettings(nil, [2]uint32{settingInitialWindow, maxWindow})...), appendWindow(nil, 0, maxWindow-defaultWindow)...)
}

// endless writes until a write fails.
func endless(w http.ResponseWriter, _ *http.Request) {
	for err := error(nil); err == nil; {
		_, err = w.Write(make([]byte, 1<<20))
	}
}

// TestVisitReadsNothing has a client request much and read nothing. Its connection is closed, and all work for it stops.
func TestVisitReadsNothing(t *testing.T) {
	visitBubble(t, &http.Server{}, endless, func(t *testing.T, _ *Server, r raw) {
		all := wide()
		for id := uint32(1); id < 2*webStreams; id += 2 {
			all = append(all, ask(id, flagEndStream)...)
		}
		go func() { _, _ = r.Write(all) }()
		time.Sleep(writeTime + time.Second)
		_, err := r.Read(make([]byte, 1))
		require.ErrorIs(t, err, io.EOF)
	})
}

// TestFloods has a client that reads nothing send frames that each require a response. The server soon stops reading from it.
func TestFloods(t *testing.T) {
	for name, one := range map[string]func(id uint32) []byte{
		"pings":              func(uint32) []byte { return frame(framePing, 0, 0, make([]byte, 8)...) },
		"settings":           func(uint32) []byte { return frame(frameSettings, 0, 0) },
		"malformed requests": func(id uint32) []byte { return frame(frameHeaders, flagEndHeaders, id, 0x82) },
		"requests":           func(id uint32) []byte { return frame(frameHeaders, flagEndHeaders|flagEndStream, id, 0x82, 0x84, 0x87) },
	} {
		t.Run(name, func(t *testing.T) {
			visitBubble(t, &http.Server{}, func(w http.ResponseWriter, r *http.Request) {
				if r.Host == "x" {
					endless(w, r)
				}
			}, func(t *testing.T, s *Server, r raw) {
				r.send(wide()[:len(preface)+frameHeaderLen+6], ask(1, flagEndStream))
				synctest.Wait()
				all := []byte(nil)
				for id := uint32(3); id < 200_000; id += 2 {
					all = append(all, one(id)...)
				}
				taken := make(chan error, 1)
				go func() {
					_, err := r.Write(all)
					taken <- err
				}()
				synctest.Wait()
				require.Empty(t, taken)
				c := s.only()
				c.mu.Lock()
				defer c.mu.Unlock()
				require.Less(t, len(c.out), 3*highWater)
			})
		})
	}
}

// TestShutWindow has a client with a closed window open and reset requests. None of them is retained.
func TestShutWindow(t *testing.T) {
	visitBubble(t, &http.Server{}, endless, func(t *testing.T, s *Server, r raw) {
		r = r.eager()
		r.send(hello(), ask(1, flagEndStream)) // whose response fills the window
		for id := uint32(3); id < 100; id += 2 {
			r.send(appendWindow(nil, id-2, 1), ask(id, flagEndStream))
			synctest.Wait()
			r.send(appendReset(nil, id, codeCancel))
			synctest.Wait()
		}
		c := s.only()
		c.mu.Lock()
		defer c.mu.Unlock()
		require.LessOrEqual(t, len(c.blocked), 1)
		require.Equal(t, 1, c.running)
	})
}

// TestIdleTimeout has clients that send many frames but no requests.
func TestIdleTimeout(t *testing.T) {
	const limit = 10 * time.Second
	for name, c := range map[string]struct{ first, again []byte }{
		"nothing":           {},
		"pings":             {again: frame(framePing, 0, 0, make([]byte, 8)...)},
		"malformed":         {first: frame(frameHeaders, flagEndHeaders, 3, 0x82)},
		"headers in pieces": {frame(frameHeaders, 0, 3, 0x82), frame(frameContinuation, 0, 3, 0x82)},
		"a slow frame":      {appendFrameHeader(nil, maxFrame, frameHeaders, flagEndHeaders, 3), []byte{0x82}},
	} {
		t.Run(name, func(t *testing.T) {
			visitBubble(t, &http.Server{IdleTimeout: limit}, func(http.ResponseWriter, *http.Request) { time.Sleep(3 * limit) }, func(t *testing.T, _ *Server, r raw) {
				r = r.eager()
				r.send(hello(), ask(1, flagEndStream))
				require.Equal(t, "200", r.read(1).fields[1][":status"], "a request may take longer")
				r.send(c.first)
				defer r.every(time.Second, c.again)()
				r.ended(limit + settleTime)
			})
		})
	}
}

// TestSlowBody sends a body byte by byte. The handler's read deadline expires, and the connection stays open.
func TestSlowBody(t *testing.T) {
	const limit = 10 * time.Second
	failed := make(chan error, 1)
	visitBubble(t, &http.Server{ReadTimeout: limit}, func(_ http.ResponseWriter, r *http.Request) {
		if _, err := io.ReadAll(r.Body); err != nil {
			failed <- err
		}
	}, func(t *testing.T, _ *Server, r raw) {
		r = r.eager()
		begun := time.Now()
		r.send(hello(), ask(1, 0))
		for len(failed) == 0 {
			r.send(frame(frameData, 0, 1, 1))
			time.Sleep(time.Second)
			synctest.Wait()
		}
		require.ErrorIs(t, <-failed, os.ErrDeadlineExceeded)
		require.Equal(t, limit, time.Since(begun))
		r.send(ask(3, flagEndStream))
		require.Equal(t, "200", r.read(3).fields[3][":status"])
	})
}

// TestSlowWindow has a client read a response byte by byte. The handler's write deadline expires, and the connection stays open.
func TestSlowWindow(t *testing.T) {
	const limit = 10 * time.Second
	visitBubble(t, &http.Server{WriteTimeout: limit}, func(w http.ResponseWriter, r *http.Request) {
		if r.Host == "x" {
			endless(w, r)
			<-r.Context().Done()
		}
	}, func(t *testing.T, _ *Server, r raw) {
		r = r.eager()
		begun := time.Now()
		r.send([]byte(preface), appendSettings(nil, [2]uint32{settingInitialWindow, 0}), ask(1, flagEndStream))
		stop := r.every(3*time.Second, appendWindow(nil, 1, 1))
		a := r.read(1)
		require.EqualValues(t, codeInternal, a.resets[1])
		stop()
		require.Len(t, a.data[1], int(limit/(3*time.Second)))
		require.Equal(t, limit, time.Since(begun))
		r.send(ask(3, flagEndStream, ":authority", "y"))
		require.Equal(t, "200", r.read(3).fields[3][":status"])
	})
}

// TestShutdownWithStreams follows a client that has requests when the server shuts down.
func TestShutdownWithStreams(t *testing.T) {
	web := &http.Server{}
	visitBubble(t, web, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, func(t *testing.T, _ *Server, r raw) {
		r = r.eager()
		r.send(hello(), ask(1, 0))
		synctest.Wait()
		require.NoError(t, web.Shutdown(t.Context()))
		kind, _, _, payload := r.next(frameSettings, frameWindow)
		require.EqualValues(t, frameGoAway, kind)
		require.EqualValues(t, maxWindow, binary.BigEndian.Uint32(payload))
		kind, _, _, payload = r.next()
		require.EqualValues(t, framePing, kind)
		r.send(ask(3, 0), frame(framePing, flagAck, 0, payload...), ask(5, 0))
		kind, _, _, payload = r.next()
		require.EqualValues(t, frameGoAway, kind)
		require.EqualValues(t, 3, binary.BigEndian.Uint32(payload), "the last that is served")
		require.EqualValues(t, codeRefused, r.read(5).resets[5])
		time.Sleep(time.Hour)
		r.send(appendReset(nil, 1, codeCancel), appendReset(nil, 3, codeCancel))
		r.ended(0)
	})
}
