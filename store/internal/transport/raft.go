package transport

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/fault"
)

// raftTimeout bounds reading and writing one Raft message. For snapshots it grows with their size: with Raft's default scale of 256 KiB for
// each timeout, a snapshot must average about 50 KiB/s.
const raftTimeout = 5 * time.Second

// Raft is Raft's own transport over the connections of Peers. It can also deliver messages to Raft that arrived in another way.
type Raft struct {
	*raft.NetworkTransport
	peers  *Peers
	rpcs   chan raft.RPC
	beats  chan raft.RPC // heartbeats that have arrived
	done   chan struct{}
	once   sync.Once
	loops  *sync.WaitGroup
	logger hclog.Logger

	progress progress
}

var (
	_ raft.Transport   = (*Raft)(nil)
	_ raft.WithPreVote = (*Raft)(nil)
	_ raft.WithClose   = (*Raft)(nil)
)

func NewRaft(p *Peers, logger hclog.Logger) *Raft {
	t := &Raft{peers: p, rpcs: make(chan raft.RPC), beats: make(chan raft.RPC), done: make(chan struct{}), loops: p.loops, logger: logger}
	t.NetworkTransport = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: stream{p}, MaxPool: 3, Timeout: raftTimeout, Logger: logger, MsgpackUseNewTimeFormat: true,
		// No pipeline. Raft's (v1.7.3, v1.8.0) can deadlock: when its decoder exits at an unsuccessful response, nothing consumes the next
		// one, and the sender waits for that without checking that the decoder is still running. Replication to that follower and Shutdown
		// then both hang. Entries hold many commands anyway.
		MaxRPCsInFlight: 1,
	})
	return t
}

// EncodePeer implements raft.Transport. Raft remembers the address that it started with, which Peers.Listen may have replaced since.
func (t *Raft) EncodePeer(id raft.ServerID, addr raft.ServerAddress) []byte {
	if own := t.peers.addr.Load(); own != nil && string(id) == t.peers.cfg.Self.Name {
		return []byte(*own)
	}
	return t.NetworkTransport.EncodePeer(id, addr)
}

// Consumer implements raft.Transport.
func (t *Raft) Consumer() <-chan raft.RPC { return t.rpcs }

// Close implements raft.WithClose.
func (t *Raft) Close() error {
	t.once.Do(func() { close(t.done) })
	return t.NetworkTransport.Close()
}

// Deliver passes a message to Raft, and returns Raft's response.
func (t *Raft) Deliver(ctx context.Context, message any) (any, error) {
	answer := make(chan raft.RPCResponse, 1)
	select {
	case t.rpcs <- raft.RPC{Command: message, RespChan: answer}:
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-t.done:
		return nil, fault.ErrClosed
	}
	select {
	case a := <-answer:
		return a.Response, a.Error
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-t.done:
		return nil, fault.ErrClosed
	}
}
