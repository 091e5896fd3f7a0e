package plane

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
	"github.com/keelson-dev/keelson/internal/plane/membership"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	markTimeout   = 10 * time.Second
	announceDelay = time.Second // until acknowledgments of heartbeats have the new version of the Endpoints
)

// markIfNew keeps the other members from relying on this member until agents and nodes know it. Call it before the member can become a
// voter.
func (c *Core) markIfNew(ctx context.Context) {
	joining := (c.member != nil && c.member.Joining) || (c.cfg.Member != nil && c.cfg.Member.Join)
	if !joining || c.Tunnels == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()
	if !c.machinesDiscoverMembers(ctx) {
		return
	}
	if err := membership.MarkNewcomer(ctx, c.Store); err != nil {
		c.log.Warn("cannot announce this member to agents and nodes; keep the other members running for a minute", zap.Error(err))
	}
}

// machinesDiscoverMembers reports whether there may be agents or nodes, and addresses for them to discover.
func (c *Core) machinesDiscoverMembers(ctx context.Context) bool {
	api := c.As("members")
	if servers, err := nodebootstrap.Servers(ctx, api); err == nil && len(servers) == 0 {
		return false
	}
	machines := []*kind.Kind{kind.Node.Kind()}
	for _, agents := range c.cfg.Agents {
		machines = append(machines, agents.Kind)
	}
	return slices.ContainsFunc(machines, func(k *kind.Kind) bool {
		if _, served := c.Kinds.Find(k); !served {
			return false
		}
		page, err := client.For(api, kind.Untyped(k)).List(ctx, client.Limit(1))
		return err != nil || len(page.Items) > 0
	})
}

// announceNewcomers makes this member's agents send a heartbeat when a member has joined, so that the acknowledgment announces it. Nodes
// watch the Endpoints.
func (c *Core) announceNewcomers(ctx context.Context) {
	if c.Tunnels == nil {
		return
	}
	c.newGroup(ctx).Go("new members", func(ctx context.Context) error {
		announce := func() {
			if rungroup.Sleep(ctx, announceDelay) {
				c.Tunnels.RefreshStandbys(ctx)
			}
		}
		client.Follow(ctx, func(ctx context.Context) error {
			return membership.WatchNewcomers(ctx, c.Store, announce)
		}, func(err error) {
			c.log.Debug("cannot watch for new members; retrying", zap.Error(err))
		})
		return nil
	})
}
