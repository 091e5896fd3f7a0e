package store

import (
	"context"
	"errors"
	"fmt"
	"net"
)

// DialMember opens a connection to the named member for the application's own use. That member receives it from AcceptMember. The
// connection uses the same port and authentication as the store's own, and is closed when the store closes, if not before.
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
