package store

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
)

// FirstMember is the name that [Store.Found] gives to a store.
const FirstMember = string(loneID)

// Found makes a running store that has a Dir and no name the first member of a cluster, named [FirstMember], so that others can be added.
// It keeps serving meanwhile. addr is where the others reach it, and the remaining arguments are as in Config. From now on, open it with
// that Name and with itself in Peers.
//
// If ctx is done first, call Found again; the listener, dial and TLS configuration of the first call stay in use. Other errors wrap
// ErrMember or ErrConfig, or report why the store has stopped.
func (s *Store) Found(ctx context.Context, addr string, listener net.Listener, dial func(context.Context, string) (net.Conn, error), tls *tls.Config) error {
	const op = "found a cluster"
	m, ok := s.engine.(*member)
	switch {
	case !ok || s.cfg.Name != "":
		return &Error{Op: op, Err: fmt.Errorf("%w: want a store with a Dir and without a Name", ErrMember)}
	case addr == "" || listener == nil:
		return &Error{Op: op, Err: fmt.Errorf("%w: an address and a listener are required", ErrMember)}
	}
	if err := (Config{Listener: listener, TLS: tls, AllowPlaintext: s.cfg.AllowPlaintext}).checkPlaintext(); err != nil {
		return &Error{Op: op, Err: err}
	}
	select {
	case m.replacing <- struct{}{}: // its holder changes Raft's configuration too
	case <-ctx.Done():
		return ctx.Err()
	}
	var err error
	if m.lone() {
		err = m.acceptPeers(addr, listener, dial, tls)
	}
	<-m.replacing
	if err != nil {
		return &Error{Op: op, Err: err}
	}
	_, err = s.changeMember(ctx, op, memberUpdate, Peer{FirstMember, addr})
	return err
}

func (m *member) acceptPeers(addr string, listener net.Listener, dial func(context.Context, string) (net.Conn, error), tls *tls.Config) error {
	return m.enter(func() error {
		conf := m.raft.ReloadableConfig()
		conf.TrailingLogs = memberTrailing
		if err := m.raft.ReloadConfig(conf); err != nil {
			return err
		}
		m.peers.Listen(addr, listener, dial, tls)
		m.store.founder.Store(true)
		m.runPeerLoops()
		return nil
	})
}

// runPeerLoops starts the loops that only a store with peers needs.
func (m *member) runPeerLoops() {
	m.loops.Go(m.spread)
	m.loops.Go(m.learn)
	m.loops.Go(func() { m.monitor.run(m) })
	m.loops.Go(m.watchRemoval)
	m.loops.Go(m.discover)
	m.loops.Go(m.keepMemo)
	m.loops.Go(m.pollPeers)
	m.loops.Go((&leaderWatchdog{member: m}).run)
}
