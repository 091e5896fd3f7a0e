package transport

import (
	"encoding/binary"
	"io"
	"log"
	"net"
	"net/http"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2/hpack"
)

// failing fails a test on any log output: an http.Server logs the panics of handlers, and those may be this package's.
type failing struct{ testing.TB }

func (f failing) Write(b []byte) (int, error) {
	f.Errorf("%s", b)
	return len(b), nil
}

// busy responds to requests in different ways, in turn, starting with first.
func busy(first byte) http.HandlerFunc {
	var n atomic.Uint32
	return func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		switch (n.Add(1) + uint32(first)) % 9 {
		case 0:
			_, _ = io.Copy(w, r.Body)
		case 1:
			_, _ = w.Write(make([]byte, 100_000))
			_, _ = io.Copy(io.Discard, r.Body)
		case 2:
			<-r.Context().Done()
		case 3:
			_ = control.Flush()
			_, _ = r.Body.Read(make([]byte, 3))
			_, _ = w.Write([]byte("hello"))
			<-r.Context().Done()
		case 4:
			w.Header().Set(http.TrailerPrefix+"A", "b")
			w.WriteHeader(http.StatusEarlyHints)
			_, _ = w.Write(make([]byte, 20_000))
		case 5:
			panic(http.ErrAbortHandler)
		case 6:
			w.Header().Set("Content-Length", "70000")
			_, _ = w.Write(make([]byte, 70_000))
		case 7:
			go func() { _, _ = io.Copy(io.Discard, r.Body) }() // as a proxy does
			_, _ = w.Write([]byte("early"))
		}
	}
}

// check reads the server's output until the connection closes, and requires that it is valid HTTP/2.
func (r raw) check() {
	ended, reset := map[uint32]bool{}, map[uint32]bool{}
	for {
		var header [frameHeaderLen]byte
		if _, err := io.ReadFull(r, header[:]); err != nil {
			return
		}
		payload := make([]byte, int(header[0])<<16|int(header[1])<<8|int(header[2]))
		assert.LessOrEqual(r.t, len(payload), maxFrame)
		if _, err := io.ReadFull(r, payload); err != nil {
			return
		}
		kind, flags, id := header[3], header[4], binary.BigEndian.Uint32(header[5:])
		assert.False(r.t, reset[id], "frame %d of a stream that was reset", kind)
		switch kind {
		case frameHeaders:
			_, err := r.decoder.DecodeFull(payload)
			assert.NoError(r.t, err)
			fallthrough
		case frameData:
			assert.False(r.t, ended[id], "frame %d behind the end of its stream", kind)
			ended[id] = flags&flagEndStream != 0
		case frameReset:
			reset[id] = true
		}
	}
}

// sound requires that the accounting of an idle connection is consistent, and that no goroutine waits without a reason.
func (c *conn) sound(t testing.TB) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dead {
		return
	}
	held := 0
	for id, s := range c.streams {
		held += len(s.in)
		assert.False(t, s.writable != nil && s.window > 0 && c.window > 0, "stream %d could send", id)
		assert.Equal(t, s.queued, slices.Contains(c.blocked, s))
	}
	assert.Equal(t, held, c.held)
	assert.EqualValues(t, webWindow, c.allowed+c.visitor.credit+c.visitor.owed+int64(held), "the connection's window")
	assert.LessOrEqual(t, len(c.blocked), len(c.streams))
	assert.Len(t, c.streams, c.running, "handlers end with their streams")
	assert.LessOrEqual(t, c.running, c.server.cfg.MaxStreams)
}

// play runs a client script with three bytes for each frame: its type, its stream and its size.
func (r raw) play(script []byte) error {
	opened := uint32(0)
	for ; len(script) >= 3; script = script[3:] {
		what, much := script[0]%17, int(script[2])
		id := 2*(uint32(script[1])%max(opened, 1)) + 1
		if what < 5 { // of a new stream
			id = 2*opened + 1
			opened++
		}
		var sent []byte
		switch what {
		case 0, 1:
			sent = ask(id, what&flagEndStream)
		case 2:
			sent = ask(id, 0, "content-length", strconv.Itoa(much*100), "expect", "100-continue", "trailer", "a")
		case 3:
			whole := ask(id, 0)[frameHeaderLen:]
			cut := min(much, len(whole))
			sent = append(frame(frameHeaders, 0, id, whole[:cut]...), frame(frameContinuation, flagEndHeaders, id, whole[cut:]...)...)
		case 4:
			sent = ask(id, flagEndStream, "te", strconv.Itoa(much))
		case 5, 6:
			sent = frame(frameData, what&flagEndStream, id, make([]byte, much*60)...)
		case 7:
			sent = frame(frameData, flagPadded, id, append([]byte{byte(much)}, make([]byte, 255)...)...)
		case 8:
			sent = frame(frameHeaders, flagEndHeaders|flagEndStream, id, block("a", "b")...)
		case 9:
			sent = appendReset(nil, id, codeCancel)
		case 10:
			sent = appendWindow(nil, id, uint32(much*500+1))
		case 11:
			sent = appendWindow(nil, 0, uint32(much*500+1))
		case 12:
			sent = appendSettings(nil, [2]uint32{settingInitialWindow, uint32(much * 500)}, [2]uint32{settingTableSize, uint32(much * 20)})
		case 13:
			sent = frame(framePing, 0, 0, make([]byte, 8)...)
		case 14: // anything
			cut := min(much, len(script)-3)
			sent, script = script[3:3+cut], script[cut:]
		default: // lets the server finish what it can
			synctest.Wait()
		}
		if _, err := r.Write(sent); err != nil {
			return err
		}
	}
	return nil
}

// FuzzWeb has a client send arbitrary frames to various handlers, and hang up. The bubble detects a handler or other goroutine that does
// not exit then.
func FuzzWeb(f *testing.F) {
	for first := range byte(9) {
		f.Add([]byte{0, 0, 0, 5, 0, 99, 1, 0, 0, 16, 0, 0, 5, 0, 99, 6, 0, 9}, first)
		f.Add([]byte{12, 0, 1, 2, 0, 9, 1, 0, 0, 16, 0, 0, 10, 0, 99, 11, 0, 99, 9, 1, 0, 16, 0, 0, 5, 0, 15}, first)
	}
	f.Add([]byte{3, 0, 5, 7, 0, 9, 8, 0, 0, 4, 0, 0, 13, 0, 0}, byte(8))
	f.Add(append([]byte{14, 0, 200}, ask(1, flagEndStream)...), byte(0))
	f.Fuzz(func(t *testing.T, script []byte, first byte) {
		synctest.Test(t, func(t *testing.T) {
			server, err := attach(&http.Server{ErrorLog: log.New(failing{t}, "", 0)})
			require.NoError(t, err)
			server.cfg.MaxStreams = 5
			ours, theirs := net.Pipe()
			r := raw{theirs, t, hpack.NewDecoder(4096, nil)}
			ended, checked := server.receive(ours, busy(first)), make(chan struct{})
			go func() {
				defer close(checked)
				r.check()
			}()
			r.send(hello())
			err = r.play(script)
			synctest.Wait()
			if c := server.only(); c != nil && err == nil {
				c.sound(t)
			}
			_ = theirs.Close()
			<-ended
			<-checked
		})
	})
}
