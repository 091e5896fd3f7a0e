package transport

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
)

// unknownPrefix is the prefix of Unknown's results. No host name has it.
const unknownPrefix = "unknown/"

// Unknown returns the address under which a member is listed while another member has its former one. Raft needs each member to have
// an address of its own. It is never dialed.
func Unknown(name string) string { return unknownPrefix + name }

// IsUnknown reports whether an address is a result of Unknown.
func IsUnknown(addr string) bool { return strings.HasPrefix(addr, unknownPrefix) }

// sighting is where a member was found, and where Config.Members had it at that time.
type sighting struct{ addr, listed string }

// Self returns this member's name and address.
func (p *Peers) Self() Peer {
	if addr := p.addr.Load(); addr != nil {
		return Peer{p.cfg.Self.Name, *addr}
	}
	return p.cfg.Self
}

// Addresses returns where a member may be, the most likely address first: the newer of where it was found and where it is listed,
// then the other one, and then its address in Config.Peers.
func (p *Peers) Addresses(listed Peer) (all []string) {
	p.mu.Lock()
	found := p.found[listed.Name]
	p.mu.Unlock()
	candidates := []string{listed.Addr, found.addr}
	if found.listed == listed.Addr {
		slices.Reverse(candidates)
	}
	if i := slices.IndexFunc(p.cfg.Peers, func(m Peer) bool { return m.Name == listed.Name }); i >= 0 {
		candidates = append(candidates, p.cfg.Peers[i].Addr)
	}
	for _, addr := range candidates {
		if addr != "" && !IsUnknown(addr) && !slices.Contains(all, addr) {
			all = append(all, addr)
		}
	}
	return all
}

// Learn records where a listed member is now. Connections to its other addresses are closed, so that two processes with one name
// never get its messages in turn.
func (p *Peers) Learn(listed Peer, addr string) {
	var stale []net.Conn
	p.mu.Lock()
	p.found[listed.Name] = sighting{addr, listed.Addr}
	for conn, to := range p.conns {
		if to.Name == listed.Name && to.Addr != addr {
			stale = append(stale, conn)
		}
	}
	p.mu.Unlock()
	for _, conn := range stale {
		p.disown(conn)
	}
}

// Found returns the address that Learn was last given for a member. It is empty if there is none.
func (p *Peers) Found(name string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.found[name].addr
}

// Silent reports whether the last attempt to connect to a member has failed.
func (p *Peers) Silent(name string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, silent := p.silent[name]
	return silent
}

// CallAt makes one call to a member at exactly this address, on a connection of its own. ctx must have a deadline.
func (p *Peers) CallAt(ctx context.Context, to Peer, kind byte, content []byte) ([]byte, error) {
	conn, err := p.dialAt(ctx, to, helloStore, untilDeadline)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	deadline, _ := ctx.Deadline()
	if err := conn.SetDeadline(deadline); err != nil {
		return nil, err
	}
	if _, err := conn.Write(appendFrame(nil, 1, kind, content)); err != nil {
		return nil, err
	}
	_, _, response, err := newFrames(conn).next()
	return response, err
}

// CallWhoever is CallAt for whichever member is at an address, and returns its name. The member is authenticated like any other: the names
// are tried in turn, first the guess if there is one, and a certificate for another name only shows which names to skip.
func (p *Peers) CallWhoever(ctx context.Context, guess Peer, kind byte, content []byte) (name string, response []byte, err error) {
	var names []string
	for _, m := range p.cfg.Members() {
		names = append(names, m.Name)
	}
	// A load balancer might rotate in step with a fixed order.
	rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	if i := slices.Index(names, guess.Name); i >= 0 {
		names[0], names[i] = names[i], names[0]
	}
	var wrongName x509.HostnameError
	for _, name := range names {
		if wrongName.Certificate != nil && wrongName.Certificate.VerifyHostname(name) != nil {
			continue
		}
		response, err = p.CallAt(ctx, Peer{name, guess.Addr}, kind, content)
		if !errors.Is(err, errOther) && !errors.As(err, &wrongName) {
			return name, response, err
		}
	}
	return "", nil, cmp.Or(err, errOther)
}
