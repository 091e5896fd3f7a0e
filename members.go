package keelson

import (
	"context"
	"time"

	"github.com/keelson-dev/keelson/controlplane"
)

// MemberToken creates a token with which other control planes can join for the given time; see Config.Join and
// [controlplane.ControlPlane.MemberToken]. It fails for a cluster with the embedded network.
func (c *Cluster) MemberToken(ctx context.Context, valid time.Duration) (string, error) {
	return c.core.MemberToken(ctx, valid)
}

// MemberTokenExpiry returns when a token of MemberToken expires, or the zero time if it is unknown, revoked or has expired.
func (c *Cluster) MemberTokenExpiry(ctx context.Context, token string) (time.Time, error) {
	return c.core.MemberTokenExpiry(ctx, token)
}

// RevokeMemberTokens invalidates all tokens that MemberToken has returned.
func (c *Cluster) RevokeMemberTokens(ctx context.Context) error {
	return c.core.RevokeMemberTokens(ctx)
}

// Members returns the current state of all control planes; see [controlplane.ControlPlane.Members].
func (c *Cluster) Members(ctx context.Context) ([]controlplane.Member, error) {
	found, err := c.core.Members(ctx)
	var all []controlplane.Member
	for _, m := range found {
		all = append(all, controlplane.Member(m))
	}
	return all, err
}

// CheckStop returns nil if the cluster keeps its quorum when a member stops, and otherwise the reason.
func (c *Cluster) CheckStop(ctx context.Context, name string) error {
	return c.core.CheckStop(ctx, name)
}

// RemoveMember permanently removes a control plane, unless that would cost the quorum; see [controlplane.ControlPlane.RemoveMember].
func (c *Cluster) RemoveMember(ctx context.Context, name string) error {
	return c.core.RemoveMember(ctx, name)
}
