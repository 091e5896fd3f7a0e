package agents

import (
	"context"
	"slices"
	"time"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/internal/conn/shares"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

const (
	usualKeepAlive  = 15 * time.Second // the default of package net
	caCheckInterval = 5 * time.Second

	// promptHeartbeats is the longest interval of heartbeats for which a change of the CAs may wait.
	promptHeartbeats = 30 * time.Second
)

// delayKeepAlives keeps TCP from probing an agent's connection between its heartbeats. ctx must be the dialog's: that of a
// kind.Handler lacks the connection.
func (p *pool) delayKeepAlives(ctx context.Context) {
	if pace := agentapi.Pace(p.Timeout); pace.Slow() {
		shares.DelayKeepAlives(ctx, pace.Stretch(usualKeepAlive))
	}
}

// Stretch applies agentapi.Pace to an interval, if a user is an agent.
func (p *Pools) Stretch(user authn.User, usual time.Duration) time.Duration {
	id, _ := agentapi.Parse(user.Name, user.Groups)
	if own := p.of(id.Resource); own != nil {
		return agentapi.Pace(own.Timeout).Stretch(usual)
	}
	return usual
}

// announceCAs makes this member's agents send a heartbeat when the CAs have changed, so that a long timeout does not delay a rotation.
// Safety does not depend on it: a CA is retired only when each agent has reported its successor.
func (p *Pools) announceCAs(ctx context.Context) {
	if !slices.ContainsFunc(p.all, func(each *pool) bool { return each.Timeout/4 > promptHeartbeats }) {
		return
	}
	announced := p.credentials.TrustDigest()
	for rungroup.Sleep(ctx, caCheckInterval) {
		if current := p.credentials.TrustDigest(); current != announced && rungroup.Sleep(ctx, versionsTTL) {
			announced = current
			p.tunnels.RefreshStandbys(ctx)
		}
	}
}
