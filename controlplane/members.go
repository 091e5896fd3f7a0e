package controlplane

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"github.com/keelson-dev/keelson/store"
)

// JoinConfig makes a control plane a member of a cluster. It requires DataDir, and Listen or Listener: members reach each other on the
// port of the API. Give all members the same kinds, controllers and other settings.
//
// With the same Servers and Secret, members start in any order. They found a cluster once all of them run and none has data. Until then,
// Health reports what they wait for. A member with an empty DataDir joins an existing cluster, in the place of any that was at its address.
//
// Without Secret, the control plane joins a running cluster with Servers, CAHash and Token. DataDir then records the membership, so later
// starts need only Dial, and work with an expired token.
//
// A control plane that joins starts as a learner, and is ready once it has caught up and become a voter. An interrupted join resumes at the
// next start.
type JoinConfig struct {
	// Servers are URLs of the cluster's control planes, such as https://10.0.0.1:6443. With Secret, they list each member once, including
	// this one, and no load balancer. Otherwise one is enough. A member also uses them to find the others after they have changed addresses.
	Servers []string

	// Secret comes from NewSecret. It also lets agents join with its AgentCredential. While it is replaced, list the old and the new one,
	// separated by a comma. It is never stored. Empty means none.
	Secret string

	// CAHash and Token come from ControlPlane.CAHash and ControlPlane.MemberToken. With Secret, they are needed only to return to the
	// address of a member that RemoveMember has removed.
	CAHash, Token string

	// Name is a DNS label that no member has ever had. Empty means the host name with a random suffix. With Secret, it must be empty, and
	// the host is the one in Servers.
	Name string

	// Address is the host:port at which the other members reach this one. Empty means the address that it listens on or, for a
	// wildcard, the one from which it reaches them. It also applies to a cluster's first control plane, like Dial.
	//
	// With Secret, it must be that of one of Servers. Empty then means the one at which the member reaches itself.
	Address string

	// Dial opens connections to the other members. Nil means TCP.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// MemberConfig identifies one of several control planes. The fields mean what they do in store.Config.
type MemberConfig struct {
	// Name is this member's name, which no other member has or ever had. It is required.
	Name string

	// Peers are all members, including this one, with the addresses at which their stores reach each other.
	Peers []store.Peer

	// Join makes a member with an empty DataDir wait until the others have added it through ControlPlane.Store.
	Join bool

	// TLS holds this member's certificate, valid for Name, and the CAs of all members' certificates. Nil means no TLS between stores, which
	// needs loopback addresses, or AllowPlaintext in Config.Store.
	TLS *tls.Config

	// Listener accepts the other members' stores, and Dial connects to them. Nil means TCP.
	Listener net.Listener
	Dial     func(ctx context.Context, addr string) (net.Conn, error)

	// Disk replaces DataDir in tests.
	Disk *store.MemoryDisk
}

// Member is the state of one control plane of a cluster. kubectl shows the same as members.keelson.dev.
type Member struct {
	Name    string // a single control plane is named store.FirstMember
	Address string // where the other members reach it; empty for a single control plane
	Release string // Keelson's tag or commit; empty if the member does not respond, or its release does not report one

	Voter  bool // it counts toward quorum, unlike a learner
	Leader bool // of the store; the holder of the Lease kube-system/keelson runs the controllers

	Healthy bool   // it responds, has every acknowledged write, is reachable and has no slow disk
	Problem string // why it is not healthy
	Lag     int64  // how many store commands it is behind; at least 1 if it has stopped

	SafeToStop bool // see ControlPlane.CheckStop
}

// Members asks all control planes for their state, and returns them sorted by name. It also works without quorum, and takes up to two
// seconds if a member does not respond.
func (c *ControlPlane) Members(ctx context.Context) ([]Member, error) {
	found, err := coreOf(c).Members(ctx)
	var all []Member
	for _, m := range found {
		all = append(all, Member(m))
	}
	return all, err
}

// CheckStop returns nil if the cluster keeps its quorum when a member stops: a majority of the voters, not counting that one, respond now
// and have every acknowledged write. Otherwise the error says which do not. It also fails for up to a minute while all of them have only
// just joined, since agents and nodes may not know them yet.
func (c *ControlPlane) CheckStop(ctx context.Context, name string) error {
	return coreOf(c).CheckStop(ctx, name)
}

// RemoveMember permanently removes a control plane from the cluster, whether it runs or not. Its Run returns store.ErrNotMember; delete its
// DataDir then. RemoveMember fails, with the reason, if the remaining voters would have no quorum. Concurrent calls are safe.
// If all of them have only just joined, it waits up to a minute, until agents and nodes know one.
//
// JoinConfig.Secret no longer lets a control plane join at the member's address, until one has joined there with a MemberToken.
func (c *ControlPlane) RemoveMember(ctx context.Context, name string) error {
	return coreOf(c).RemoveMember(ctx, name)
}

// MemberToken creates a token with which any number of control planes can join for the given time; see JoinConfig. Its holder gets all
// of the cluster's data and keys, so keep its lifetime short. It is not stored as a Secret in the API, and cannot be used for anything
// else.
//
// A single control plane becomes the first member when another one joins. It keeps serving, and restarts its controllers, so the
// functions in Config.Controllers are called again. MemberToken waits until the control plane is ready.
func (c *ControlPlane) MemberToken(ctx context.Context, valid time.Duration) (string, error) {
	return coreOf(c).MemberToken(ctx, valid)
}

// MemberTokenExpiry returns when a token of MemberToken expires, or the zero time if it is unknown, revoked or has expired.
func (c *ControlPlane) MemberTokenExpiry(ctx context.Context, token string) (time.Time, error) {
	return coreOf(c).MemberTokenExpiry(ctx, token)
}

// RevokeMemberTokens invalidates all tokens that MemberToken has returned, as retiring a CA does. Members that have joined are not
// affected.
func (c *ControlPlane) RevokeMemberTokens(ctx context.Context) error {
	return coreOf(c).RevokeMemberTokens(ctx)
}
