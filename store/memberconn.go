package store

import (
	"context"
	"errors"
	"fmt"
	"net"
)

// DialMember opens a connection for the application's own use to the member with a name, which receives it from AcceptMember. It has
// the port and the authentication of the store's own connections, and is closed with the store at the latest.
func (s *Store) DialMember(ctx context.Context, name string) (net.Conn, error) {
	m, ok := s.engine.(*member)
	if !ok || m.lone() {
		return nil, fmt.Errorf("%w: cannot dial %q: this store has no other members", errors.ErrUnsupported, name)
	}
	return m.peers.DialApplication(ctx, name)
}

// AcceptMember waits for a connection from another member's DialMember. It fails at once if the store can never have other members.
// Do not call it on the store of a control plane, which accepts these connections itself.
func (s *Store) AcceptMember(ctx context.Context) (net.Conn, error) {
	m, ok := s.engine.(*member)
	if !ok {
		return nil, fmt.Errorf("%w: this store cannot have other members", errors.ErrUnsupported)
	}
	return m.peers.AcceptApplication(ctx)
}
