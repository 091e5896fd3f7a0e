package store

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/internal/conn/memnet"
)

// loneMember opens a member with one peer, b, which is not running.
func loneMember(t *testing.T) (*Store, *memnet.Listener) {
	listener := memnet.Listen("a")
	s, err := Open(t.Context(), Config{
		Name: "a", Peers: []Peer{{Name: "a", Addr: "a"}}, Listener: listener, MemoryDisk: &MemoryDisk{},
		Dial: func(context.Context, string) (net.Conn, error) { return nil, errors.New("nobody is there") },
	})
	require.NoError(t, err)
	require.NoError(t, s.AddMember(t.Context(), Peer{Name: "b", Addr: "b"}))
	return s, listener
}

// asMember dials as the member b, for a Raft transport.
type asMember struct {
	*memnet.Listener // to dial
	closed           chan struct{}
	once             *sync.Once
}

func (m asMember) Accept() (net.Conn, error) {
	<-m.closed
	return nil, net.ErrClosed
}

func (m asMember) Close() error {
	m.once.Do(func() { close(m.closed) })
	return nil
}

func (m asMember) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	conn, err := m.Listener.Dial(context.Background())
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write(append([]byte{'R', 1, 1, 'b', 1, 'a'}, make([]byte, 16)...)); err != nil {
		return nil, err
	}
	_, err = io.ReadFull(conn, make([]byte, 1))
	return conn, err
}

// TestBadMessages sends a member messages that make Raft panic. The member rejects them and keeps running.
func TestBadMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, listener := loneMember(t)
		defer s.Close()
		layer := asMember{listener, make(chan struct{}), &sync.Once{}}
		from := raft.NewNetworkTransport(layer, 1, time.Minute, io.Discard)
		defer from.Close()
		m := s.engine.(*member)
		time.Sleep(10 * time.Second) // it writes its attributes
		last, err := m.logs.LastIndex()
		require.NoError(t, err)
		var prev raft.Log
		require.NoError(t, m.logs.GetLog(last, &prev))
		header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("b"), Addr: []byte("b")}
		good := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b"}}})
		entries := func(at uint64, kind raft.LogType, data []byte) error {
			var answer raft.AppendEntriesResponse
			return from.AppendEntries("a", "a", &raft.AppendEntriesRequest{
				RPCHeader: header, Term: prev.Term + 5, PrevLogEntry: last, PrevLogTerm: prev.Term,
				Entries: []*raft.Log{{Index: at, Term: prev.Term + 5, Type: kind, Data: data}},
			}, &answer)
		}
		alike := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}, {ID: "a", Address: "b"}}})
		mute := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Nonvoter, ID: "a", Address: "a"}}})
		for name, data := range map[string][]byte{"garbage": []byte("\xffgarbage"), "nothing": nil, "one twice": alike, "no voter": mute} {
			require.ErrorContains(t, entries(last+1, raft.LogConfiguration, data), "configuration", name)
		}
		require.ErrorContains(t, entries(last+2, raft.LogCommand, nil), "follow")
		require.ErrorContains(t, entries(last+1, raft.LogAddPeerDeprecated, nil), "kind")
		require.ErrorContains(t, entries(last+1, 77, nil), "kind")
		snapshot := func(version raft.SnapshotVersion) error {
			var answer raft.InstallSnapshotResponse
			return from.InstallSnapshot("a", "a", &raft.InstallSnapshotRequest{
				RPCHeader: header, SnapshotVersion: version, Term: prev.Term + 5, Leader: []byte("b"), LastLogIndex: last + 1, LastLogTerm: prev.Term,
				Configuration: []byte("\xffgarbage"), Size: 3,
			}, &answer, strings.NewReader("abc"))
		}
		require.ErrorContains(t, snapshot(1), "configuration")
		require.ErrorContains(t, snapshot(0), "version")

		now, err := m.logs.LastIndex()
		require.NoError(t, err)
		require.Equal(t, last, now)
		require.NoError(t, entries(last+1, raft.LogConfiguration, good), "the test's message itself is taken")
		now, err = m.logs.LastIndex()
		require.NoError(t, err)
		require.Equal(t, last+1, now)
	})
}
