package transport

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// slowPeer welcomes each connection after a delay, and then echoes its calls.
type slowPeer struct {
	delay       time.Duration
	peers       *Peers
	dials, busy atomic.Int32
	overlapped  atomic.Bool
}

func dialSlowPeer(t *testing.T, delay time.Duration) *slowPeer {
	b := &slowPeer{delay: delay}
	b.peers, _ = lonePeers(t, func(cfg *Config) { cfg.Dial = b.dial })
	return b
}

func (b *slowPeer) dial(context.Context, string) (net.Conn, error) {
	b.dials.Add(1)
	if b.busy.Add(1) > 1 {
		b.overlapped.Store(true)
	}
	conn, other := memnet.Pipe()
	b.peers.loops.Go(func() {
		_, _ = readHello(other)
		time.Sleep(b.delay)
		b.busy.Add(-1)
		_, _ = other.Write([]byte{helloWelcome})
		serveLink(other, "b", b.peers)
	})
	return conn, nil
}

func TestPeerIsDialedOnceAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := dialSlowPeer(t, 3*time.Second)
		var dialers sync.WaitGroup
		var connected atomic.Int32
		for range 10 {
			dialers.Go(func() {
				if _, err := (stream{b.peers}).Dial(raft.ServerAddress("b"), raftTimeout); err == nil {
					connected.Add(1)
				}
			})
			dialers.Go(func() { _, _ = b.peers.To("b").Call(t.Context(), 1, nil) })
			time.Sleep(1100 * time.Millisecond)
		}
		dialers.Wait()
		require.False(t, b.overlapped.Load())
		require.Equal(t, b.dials.Load()-1, connected.Load(), "one is the link's, and none was abandoned")
	})
}

func TestHandshakeOutlastsTheCallThatBeganIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := dialSlowPeer(t, handshakeTimeout-100*time.Millisecond)
		call := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := b.peers.To("b").Call(ctx, 1, nil)
			return err
		}
		for range 4 {
			require.Error(t, call())
		}
		require.NoError(t, call())
		require.EqualValues(t, 1, b.dials.Load())
	})
}
