package store

import (
	"fmt"
	"net"

	"github.com/keelson-dev/keelson/store/internal/transport"
)

// Peer identifies a member of a Raft cluster by its name and the address at which the other members reach it.
type Peer struct{ Name, Addr string }

// MaxMembers is the maximum number of members in a cluster.
const MaxMembers = 7

func (c Config) validateMember() error {
	if c.Name == "" {
		clustered := len(c.Peers) > 0 || len(c.Hints) > 0 || c.Join ||
			c.Listener != nil || c.Dial != nil || c.TLS != nil || c.MemoryDisk != nil
		if clustered {
			return fmt.Errorf("%w: Name is empty, and a member of a cluster must have one", ErrConfig)
		}
		return nil
	}
	if len(c.Name) > 255 {
		return fmt.Errorf("%w: Name has %d bytes, 255 are allowed", ErrConfig, len(c.Name))
	}
	if (c.Dir == "") == (c.MemoryDisk == nil) {
		return fmt.Errorf("%w: member %q needs either Dir or MemoryDisk", ErrConfig, c.Name)
	}
	if len(c.Peers) > MaxMembers {
		return fmt.Errorf("%w: Peers has %d members, %d are allowed", ErrConfig, len(c.Peers), MaxMembers)
	}
	names, addrs := map[string]bool{}, map[string]bool{}
	for _, p := range c.Peers {
		duplicate := names[p.Name] || addrs[p.Addr]
		if p.Name == "" || p.Addr == "" || duplicate {
			return fmt.Errorf("%w: Peers has %q at %q; names and addresses must be there and differ", ErrConfig, p.Name, p.Addr)
		}
		names[p.Name], addrs[p.Addr] = true, true
		if c.usesTCP(p) {
			if _, _, err := net.SplitHostPort(p.Addr); err != nil {
				return fmt.Errorf("%w: Peers has %q at %q, want HOST:PORT: %w", ErrConfig, p.Name, p.Addr, err)
			}
		}
	}
	for i, addr := range c.Hints {
		if _, _, err := net.SplitHostPort(addr); addr == "" || (err != nil && c.Dial == nil) {
			return fmt.Errorf("%w: Hints[%d] is %q, want HOST:PORT", ErrConfig, i, addr)
		}
	}
	lacksCertificate := c.TLS != nil && len(c.TLS.Certificates) == 0 && (c.TLS.GetCertificate == nil || c.TLS.GetClientCertificate == nil)
	switch {
	case !names[c.Name]:
		return fmt.Errorf("%w: Peers does not have this member, %q", ErrConfig, c.Name)
	case c.Join && len(c.Peers) < 2:
		return fmt.Errorf("%w: Join needs another member in Peers", ErrConfig)
	case c.Restore != nil && (c.Join || len(c.Peers) > 1):
		return fmt.Errorf("%w: Restore is for a cluster's first member; others join it", ErrConfig)
	case lacksCertificate:
		return fmt.Errorf("%w: TLS needs Certificates, or GetCertificate and GetClientCertificate: members accept and dial", ErrConfig)
	}
	return c.checkPlaintext()
}

// checkPlaintext rejects a member that would use the network without TLS by accident.
func (c Config) checkPlaintext() error {
	if c.TLS != nil || c.AllowPlaintext {
		return nil
	}
	var addrs []string // that the member listens at or dials over TCP
	if c.Listener != nil {
		at, isTCP := c.Listener.Addr().(*net.TCPAddr)
		if !isTCP {
			return nil
		}
		addrs = append(addrs, at.String())
	}
	for _, p := range c.Peers {
		if c.usesTCP(p) {
			addrs = append(addrs, p.Addr)
		}
	}
	if c.Dial == nil {
		addrs = append(addrs, c.Hints...)
	}

	for _, addr := range addrs {
		host, _, _ := net.SplitHostPort(addr) // an empty host is not loopback
		if host != "localhost" && !net.ParseIP(host).IsLoopback() {
			return fmt.Errorf("%w: TLS is nil, but %s is not a loopback address, so any client on that network could pose as a member: "+
				"set TLS, or store.Config.AllowPlaintext if you trust the network", ErrConfig, addr)
		}
	}
	return nil
}

// usesTCP reports whether the store itself listens at a peer's address, or dials it.
func (c Config) usesTCP(p Peer) bool {
	if p.Name == c.Name {
		return c.Listener == nil
	}
	return c.Dial == nil
}

// founders returns the initial members of a new cluster, and this member's entry among them. A store without a name is a cluster of one
// that no other member can join.
func (c Config) founders() (all []transport.Peer, self transport.Peer) {
	if c.Name == "" {
		self = transport.Peer{Name: string(loneID), Addr: string(loneAddr)}
		return []transport.Peer{self}, self
	}
	for _, p := range c.Peers {
		all = append(all, transport.Peer(p))
		if p.Name == c.Name {
			self = transport.Peer(p)
		}
	}
	return all, self
}
