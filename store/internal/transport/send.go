package transport

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

// Raft's own transport pools connections by address, so after members have swapped addresses it would send one member's messages to
// another. These methods give it the member's name as the address, and stream.Dial looks that up.

var errReaddressed = errors.New("the member's address has changed during the request")

// AppendEntries implements raft.Transport.
func (t *Raft) AppendEntries(
	id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	err := t.NetworkTransport.AppendEntries(id, raft.ServerAddress(id), req, resp)
	if err == nil && resp.Success {
		t.progress.note(id, req)
	}
	if err != nil || len(req.Entries) == 0 {
		return err
	}
	// After a success, Raft (v1.7.3) reads the follower's record without the lock under which a change of address rewrites it. After a
	// failure it takes the lock and sends the entries again.
	if now, err := t.peers.Find(func(p Peer) bool { return p.Name == string(id) }); err == nil && now.Addr != string(addr) {
		return errReaddressed
	}
	return nil
}

// InstallSnapshot implements raft.Transport.
func (t *Raft) InstallSnapshot(
	id raft.ServerID, _ raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	return t.NetworkTransport.InstallSnapshot(id, raft.ServerAddress(id), req, resp, data)
}

// RequestPreVote implements raft.WithPreVote.
func (t *Raft) RequestPreVote(
	id raft.ServerID, _ raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	if err := t.peers.screen(req); err != nil {
		return err
	}
	return t.NetworkTransport.RequestPreVote(id, raft.ServerAddress(id), req, resp)
}

// RequestVote implements raft.Transport.
func (t *Raft) RequestVote(id raft.ServerID, _ raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if err := t.peers.screen(req); err != nil {
		return err
	}
	return t.NetworkTransport.RequestVote(id, raft.ServerAddress(id), req, resp)
}

func (p *Peers) screen(request any) error {
	if p.cfg.Screen == nil {
		return nil
	}
	return p.cfg.Screen(request)
}
