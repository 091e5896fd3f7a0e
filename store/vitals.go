package store

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/encoding"
)

const (
	// pollInterval is how often a member exchanges vitals with each voter.
	pollInterval = time.Second
	// pollTimeout ends a poll in time for the second one after it.
	pollTimeout = 2*pollInterval - 100*time.Millisecond
	// vitalsLifetime is how long vitals remain valid.
	vitalsLifetime = 2*pollInterval + pollInterval/2
	// blockedAfter is the number of intervals after which a peer that calls, but does not respond, is blocked. When a partition heals
	// or a peer restarts, the two directions recover up to three intervals apart.
	blockedAfter = 4
)

// vitals are the aspects of a member's health that Raft's heartbeats do not show. A later release may append fields to their encoding.
type vitals struct {
	term, applied uint64
	disk          diskState
	reaches       []string // the voters that respond to its calls
	blocked       []string // the voters that call it, but do not respond to its calls
}

func (v *vitals) encode() []byte {
	p := binary.AppendUvarint(nil, v.term)
	p = binary.AppendUvarint(p, v.applied)
	p = binary.AppendUvarint(p, uint64(v.disk.latency))
	p = append(p, bit(v.disk.slow, 1))
	for _, names := range [][]string{v.reaches, v.blocked} {
		p = binary.AppendUvarint(p, uint64(len(names)))
		for _, name := range names {
			p = encoding.AppendBytes(p, []byte(name))
		}
	}
	return p
}

func decodeVitals(p []byte) (vitals, error) {
	d := encoding.Decoder{Rest: p}
	v := vitals{term: d.Uint(), applied: d.Uint(), disk: diskState{latency: time.Duration(d.Uint()), slow: d.Byte()&1 != 0}}
	for _, names := range []*[]string{&v.reaches, &v.blocked} {
		n := d.Count()
		if n > MaxMembers {
			d.Fail("has too many members")
		}
		for ; n > 0 && d.Err == nil; n-- {
			*names = append(*names, string(d.Bytes()))
		}
	}
	return v, d.Err
}

// vitalsByName has the recent vitals of members, by name. Members that are down or have stopped are absent.
type vitalsByName map[string]vitals

// unreachableFrom returns the members from which the given member is blocked, in order.
func (all vitalsByName) unreachableFrom(name string) (names []string) {
	for other, v := range all {
		if slices.Contains(v.blocked, name) {
			names = append(names, other)
		}
	}
	slices.Sort(names)
	return names
}

// peerVitals is what a member knows of the others from its own exchanges with them, regardless of the leader.
type peerVitals struct {
	mu    sync.Mutex
	peers map[string]*polledPeer
}

// polledPeer counts intervals instead of time, so that a pause of this process is not held against the peer.
type polledPeer struct {
	vitals   vitals
	received time.Time // of vitals, in either direction
	called   time.Time // when the peer last polled this member
	polling  bool
	reached  bool // it has responded at some time
	missed   int  // intervals that have begun since its last response
	oneWay   int  // how many of these in a row have ended with the peer still calling
}

// update changes a peer's record under the lock.
func (t *peerVitals) update(name string, change func(*polledPeer)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.peers == nil {
		t.peers = map[string]*polledPeer{}
	}
	if t.peers[name] == nil {
		t.peers[name] = &polledPeer{}
	}
	change(t.peers[name])
}

// beginInterval forgets former members, and returns the voters to poll.
func (t *peerVitals) beginInterval(servers []raft.Server, self raft.ServerID) (due []string) {
	t.mu.Lock()
	maps.DeleteFunc(t.peers, func(name string, _ *polledPeer) bool { return !hasServer(servers, raft.ServerID(name)) })
	t.mu.Unlock()
	for _, s := range servers {
		if s.ID == self || s.Suffrage != raft.Voter {
			continue
		}
		t.update(string(s.ID), func(p *polledPeer) {
			if p.missed > 0 && time.Since(p.called) < vitalsLifetime {
				p.oneWay++
			} else {
				p.oneWay = 0
			}
			p.missed++
			if !p.polling {
				p.polling = true
				due = append(due, string(s.ID))
			}
		})
	}
	return due
}

// take records the vitals in a message. A member that has stopped, or does not support the call, sends none.
func (p *polledPeer) take(message []byte) {
	p.received = time.Time{}
	if v, err := decodeVitals(message); err == nil {
		p.vitals, p.received = v, time.Now()
	}
}

// pollPeers exchanges vitals with the voters. Each member opens its own connections for that, so a fault in one direction shows.
func (m *member) pollPeers() {
	for m.failure() == nil {
		if servers := m.configuration().Servers; !m.held.Load() && hasServer(servers, m.self) {
			for _, name := range m.monitor.vitals.beginInterval(servers, m.self) {
				m.loops.Go(func() { m.poll(name) })
			}
		}
		select {
		case <-time.After(pollInterval):
		case <-m.background.Done():
			return
		}
	}
}

func (m *member) poll(name string) {
	ctx, cancel := context.WithTimeout(m.background, pollTimeout)
	defer cancel()
	own := m.ownVitals()
	response, err := m.peers.To(name).Call(ctx, callVitals, own.encode())
	m.monitor.vitals.update(name, func(p *polledPeer) {
		if p.polling = false; err == nil {
			p.reached, p.missed, p.oneWay = true, 0, 0
			p.take(response)
		}
	})
}

// servePoll responds to callVitals.
func (m *member) servePoll(from string, content []byte) []byte {
	m.monitor.vitals.update(from, func(p *polledPeer) {
		p.called = time.Now()
		p.take(content)
	})
	own := m.ownVitals()
	return own.encode()
}

func (m *member) ownVitals() vitals {
	v := vitals{term: m.raft.CurrentTerm(), applied: m.store.current.Load().applied, disk: m.monitor.disk.state()}
	t := &m.monitor.vitals
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, p := range t.peers {
		switch {
		case p.oneWay >= blockedAfter:
			v.blocked = append(v.blocked, name)
		case p.reached && p.missed <= 1: // a response may be in flight
			v.reaches = append(v.reaches, name)
		}
	}
	return v
}

// allVitals returns this member's vitals and those that it has received recently.
func (m *member) allVitals() vitalsByName {
	all := vitalsByName{}
	if m.failure() == nil {
		all[string(m.self)] = m.ownVitals()
	}
	t := &m.monitor.vitals
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, p := range t.peers {
		if time.Since(p.received) < vitalsLifetime {
			all[name] = p.vitals
		}
	}
	return all
}

func hasServer(servers []raft.Server, id raft.ServerID) bool {
	return slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == id })
}
