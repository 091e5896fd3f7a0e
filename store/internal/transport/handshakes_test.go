package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// lonePeers are the connections of a member that knows another one, b, at which nobody is.
func lonePeers(t *testing.T, edit func(*Config)) (*Peers, *memnet.Listener) {
	listener := memnet.Listen("a")
	all := []Peer{{Name: "a", Addr: "a"}, {Name: "b", Addr: "b"}}
	cfg := Config{
		Self: all[0], Peers: all[:1], Listener: listener, Logger: zap.NewNop(), Handler: echo{}, Loops: &sync.WaitGroup{},
		Members: func() []Peer { return all }, Cluster: func() uint64 { return 7 }, Failed: func() error { return nil },
		Dial: func(context.Context, string) (net.Conn, error) { return nil, errors.New("nobody is there") },
	}
	if edit != nil {
		edit(&cfg)
	}
	p, err := New(cfg)
	require.NoError(t, err)
	p.Admit(0)
	t.Cleanup(func() {
		p.Close()
		cfg.Loops.Wait()
	})
	return p, listener
}

// echo answers each call with its content.
type echo struct{}

func (echo) Answer(_ context.Context, _ string, _ byte, content []byte) []byte { return content }
func (echo) Quick(byte) bool                                                   { return false }

// TestSilentConnections has somebody fill all places for handshakes, and more, without saying anything. A member gets in.
func TestSilentConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, listener := lonePeers(t, nil)
		dial := func() net.Conn {
			conn, err := listener.Dial(t.Context())
			require.NoError(t, err)
			return conn
		}
		slow := dial()
		defer slow.Close()
		hi := hello{kind: helloStore, from: "b", to: "a"}.encode()
		_, err := slow.Write(hi[:1])
		require.NoError(t, err)
		synctest.Wait()
		time.Sleep(2 * silenceGrace)
		var silent []net.Conn
		for range 3 * maxHandshakes {
			silent = append(silent, dial())
			time.Sleep(3 * time.Millisecond) // some 330 in a second
		}
		ended := func(c net.Conn) bool {
			require.NoError(t, c.SetReadDeadline(time.Now().Add(time.Nanosecond)))
			_, err := c.Read(make([]byte, 1))
			return errors.Is(err, io.EOF)
		}
		require.True(t, ended(silent[0]), "the bound was met")
		require.False(t, ended(silent[len(silent)-1]))

		_, err = slow.Write(hi[1:])
		require.NoError(t, err)
		answer := make([]byte, 1)
		_, err = io.ReadFull(slow, answer)
		require.NoError(t, err, "it was greeted before the flood, slowly")
		require.Equal(t, []byte{helloWelcome}, answer)

		late := dial()
		defer late.Close()
		_, err = late.Write(hi)
		require.NoError(t, err)
		_, err = io.ReadFull(late, answer)
		require.NoError(t, err, "it came into the flood")
		require.Equal(t, []byte{helloWelcome}, answer)

		time.Sleep(silenceTimeout)
		for _, c := range silent {
			require.True(t, ended(c))
			_ = c.Close()
		}
		require.Empty(t, p.handshakes.going)
	})
}

// TestHandshakePlaces takes in connections from many hosts, and looks at who has to go.
func TestHandshakePlaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s handshakes
		at := func(host string, port int) net.Addr {
			return &net.TCPAddr{IP: net.ParseIP(host), Port: port}
		}
		members := []Peer{{Name: "a", Addr: "10.0.0.1:2380"}, {Name: "b", Addr: "b.example:2380"}, {Name: "c", Addr: "[2001:db8::1]:2380"}}
		s.settle("b", at("10.0.0.2", 1))
		s.settle("gone", at("10.0.9.9", 1))
		take := func(host string) (h, victim *handshake) {
			time.Sleep(time.Millisecond)
			return s.admit(fromAddr{addr: at(host, 1+len(s.going))}, members)
		}
		for _, home := range []string{"10.0.0.1", "10.0.0.2", "2001:db8::9", "::ffff:10.0.0.1"} {
			h, _ := take(home)
			require.True(t, h.home, home)
		}
		first, victim := take("10.0.9.9")
		require.False(t, first.home, "a member that has left has no home")
		require.Nil(t, victim)
		for range maxFromHost - 1 {
			_, victim = take("10.0.9.9")
			require.Nil(t, victim)
		}
		_, victim = take("10.0.9.9")
		require.Same(t, first, victim, "one host has no more than its share")
		for i := range maxHandshakes - maxFromHost {
			_, victim = take(fmt.Sprintf("10.1.0.%d", i))
			require.Nil(t, victim)
		}
		h, victim := take("10.1.1.1")
		require.Equal(t, "10.0.9.9", victim.host, "who has the most pays")
		_, victim = take("10.0.0.1")
		require.Nil(t, victim, "members' hosts have places of their own")
		s.done(h)
		_, victim = take("10.1.1.2")
		require.Nil(t, victim)

		s = handshakes{}
		for i := range maxHandshakes {
			h, _ := take(fmt.Sprintf("10.1.0.%d", i))
			h.spoke.Store(i != 7 && i < maxHandshakes-2)
		}
		time.Sleep(2 * silenceGrace)
		_, victim = take("10.1.1.1")
		require.Equal(t, "10.1.0.7", victim.host, "who is silent goes first")
		for _, host := range []string{"2001:db8:1::1", "2001:db8:1::2"} {
			h, _ := take(host)
			require.Equal(t, "2001:db8:1::/64", h.host)
		}
	})
}

// fromAddr is a connection from an address.
type fromAddr struct {
	net.Conn
	addr net.Addr
}

func (c fromAddr) RemoteAddr() net.Addr { return c.addr }
