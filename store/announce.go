package store

import (
	"context"
	"errors"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/keelson-dev/keelson/store/internal/encoding"
)

// announce tells the leader when this member's address has changed. Whoever leads may not reach this member before it
// knows that, and so this one may not know who leads: all are asked.
func (m *member) announce() {
	moved := func() bool {
		servers := m.configuration().Servers
		i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == m.self })
		return i >= 0 && servers[i].Address != m.addr
	}
	content := append(encoding.AppendBytes([]byte{memberUpdate}, []byte(m.self)), m.addr...)
	for m.background.Err() == nil && m.failure() == nil && moved() {
		turn := m.turn.next()
		if m.term() != 0 {
			if err := m.changeHere(memberUpdate, Peer{string(m.self), string(m.addr)}); errors.Is(err, ErrMember) {
				m.store.cfg.Logger.Sugar().Warnf("the members can't be told that this one is at %s: %v", m.addr, err)
				return
			}
		} else {
			for _, p := range m.known() {
				if p.Name == string(m.self) {
					continue
				}
				ctx, cancel := context.WithTimeout(m.background, callTimeout)
				answer, err := m.peers.To(p.Name).Call(ctx, callMember, content)
				cancel()
				if err == nil && len(answer) > 0 && answer[0] == changeRejected {
					m.store.cfg.Logger.Sugar().Warnf("the members can't be told that this one is at %s: %s", m.addr, answer[1:])
					return
				}
				if err == nil && len(answer) > 0 && answer[0] == changeDone {
					break
				}
			}
		}
		_ = m.pause(m.background, turn)
	}
}
