package tunnel

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/conn/streamlimit"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const roundTrip = 50 * time.Millisecond

// distant delays all that is written to a connection by roundTrip.
type distant struct {
	net.Conn
	previous chan struct{}
}

func (d *distant) Write(p []byte) (int, error) {
	data, previous, done := bytes.Clone(p), d.previous, make(chan struct{})
	d.previous = done
	time.AfterFunc(roundTrip, func() {
		defer close(done)
		if previous != nil {
			<-previous
		}
		_, _ = d.Conn.Write(data)
	})
	return len(p), nil
}

// path is a machine with a tunnel to holder, which relays for entry unless they are the same.
type path struct {
	entry, holder *Hub
	machine       *Listener
	upload        bool
}

func eachPath(t *testing.T, test func(*testing.T, *path)) {
	for name, c := range map[string]struct{ upload, relayed bool }{
		"download": {}, "upload": {upload: true}, "relayed download": {relayed: true}, "relayed upload": {upload: true, relayed: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				t.Cleanup(func() { time.Sleep(time.Minute) })
				holder := NewHub(Members{
					Self: func() string { return "holder" }, Others: func() []string { return nil }, HasLeader: func() bool { return true },
				}, 1)
				p := &path{entry: holder, holder: holder, machine: NewListener(), upload: c.upload}
				port, server := memnet.Listen("api"), &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					holder.Serve(w, r, Owner{Replaced: func(context.Context) bool { return false }})
				})}
				go func() { _ = rungroup.Serve(t.Context(), server, port, 0) }()
				conn, err := port.Dial(t.Context())
				require.NoError(t, err)
				conn, err = Open(t.Context(), &distant{Conn: conn}, &url.URL{Scheme: "http", Host: "api"})
				require.NoError(t, err)
				go p.machine.Serve(t.Context(), conn)
				if c.relayed {
					dial := func(context.Context, string) (net.Conn, error) {
						near, far := memnet.Pipe()
						go serveStreams(t.Context(), holder.windows.server(far), holder.serveMember)
						return &distant{Conn: near}, nil
					}
					p.entry = NewHub(Members{Others: func() []string { return []string{"holder"} }, Dial: dial}, 1)
				}
				time.Sleep(time.Second)
				test(t, p)
			})
		})
	}
}

// flood opens a stream whose sender never stops, and returns the receiver's end.
func (p *path) flood(t *testing.T, sent *atomic.Int64) net.Conn {
	receiver, err := p.entry.Dial(t.Context(), Route{})
	require.NoError(t, err)
	_, err = receiver.Write([]byte{0})
	require.NoError(t, err)
	sender, err := p.machine.Accept()
	require.NoError(t, err)
	if p.upload {
		sender, receiver = receiver, sender
	}
	go func() {
		defer func() { _ = sender.Close() }()
		for chunk := make([]byte, 16<<10); ; sent.Add(int64(len(chunk))) {
			if _, err := sender.Write(chunk); err != nil {
				return
			}
		}
	}()
	t.Cleanup(func() { _ = receiver.Close() })
	return receiver
}

func TestASingleStreamGetsTheLargestWindow(t *testing.T) {
	eachPath(t, func(t *testing.T, p *path) {
		receiver, began := p.flood(t, new(atomic.Int64)), time.Now()
		_, err := io.CopyN(io.Discard, receiver, 20*maxWindow)
		require.NoError(t, err)
		require.InDelta(t, 20, int(time.Since(began)/roundTrip), 3)
	})
}

func TestStalledStreamsShareThePoolOfWindows(t *testing.T) {
	eachPath(t, func(t *testing.T, p *path) {
		const streams, size, copying = 20, 1 << 20, 64 << 10
		pools := slices.Compact([]*windowPool{&p.entry.windows, &p.holder.windows, &p.machine.windows})
		for _, pool := range pools {
			pool.mu.Lock()
			pool.free = size
			pool.mu.Unlock()
		}
		var unread atomic.Int64
		var receivers []net.Conn
		for i := range streams {
			receivers = append(receivers, p.flood(t, &unread))
			n, err := io.CopyN(io.Discard, receivers[i], maxWindow)
			require.NoError(t, err)
			unread.Add(-n)
		}
		time.Sleep(time.Hour)
		require.Less(t, int(unread.Load()), (len(pools)-1)*(size+streams*(baseWindow+copying)))
		for _, receiver := range receivers {
			_, err := io.CopyN(io.Discard, receiver, maxWindow)
			require.NoError(t, err, "a stream resumes")
			require.NoError(t, receiver.Close())
		}
		time.Sleep(time.Second)
		synctest.Wait()
		for _, pool := range pools {
			require.EqualValues(t, size, pool.free)
		}
	})
}

func TestOutputOutlastsAMachineThatHasStoppedReading(t *testing.T) {
	eachPath(t, func(t *testing.T, p *path) {
		caller, err := p.entry.Dial(t.Context(), Route{})
		require.NoError(t, err)
		defer func() { _ = caller.Close() }()
		go func() {
			if conn, err := p.machine.Accept(); err == nil {
				_, _ = io.WriteString(conn, "too large")
				_ = conn.Close()
			}
		}()
		_, err = caller.Write(make([]byte, 4*maxWindow))
		require.NoError(t, err)
		output, err := io.ReadAll(caller)
		require.NoError(t, err)
		require.Equal(t, "too large", string(output))
	})
}

func TestARejectionNamesWhoseMemoryIsFull(t *testing.T) {
	eachPath(t, func(t *testing.T, p *path) {
		p.flood(t, new(atomic.Int64))
		for _, table := range []*streamlimit.Table{&p.machine.streams, &p.holder.streams} {
			synctest.Wait()
			table.Capacity = 1
			_, err := p.entry.Dial(t.Context(), Route{})
			require.ErrorContains(t, err, string(table.Scope)+" allows 1")
			require.Equal(t, table.Scope, streamlimit.ScopeOf(err))
		}
	})
}

func TestAStreamThatSlowsDownReturnsItsLoan(t *testing.T) {
	var w window
	pool, now := &windowPool{free: 8 << 20}, time.Now()
	require.EqualValues(t, maxWindow, w.credit(pool, baseWindow, now))
	for range maxWindow / 4096 {
		now = now.Add(busyPeriod)
		require.Positive(t, w.credit(pool, 4096, now))
	}
	require.EqualValues(t, 8<<20, pool.free)
}

func FuzzFramesDoNotDependOnReads(f *testing.F) {
	for size := range uint8(14) {
		f.Add([]byte("\x00\x00\x04\x08\x00\x00\x00\x00\x01abcd\x00\x00\x00\x00\x01\x00\x00\x00\x03"), size)
	}
	f.Fuzz(func(t *testing.T, data []byte, size uint8) {
		scan := func(size int) (frames []frame) {
			var s frameScanner
			for at := 0; at < len(data); at += size {
				s.scan(data[at:min(at+size, len(data))], func(f frame) {
					f.start, f.end = f.start+at, f.end+at
					frames = append(frames, f)
				})
			}
			return frames
		}
		require.Equal(t, scan(len(data)), scan(int(size)+1))
	})
}
