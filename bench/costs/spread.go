//go:build !nogateway

package main

import (
	"context"
	"errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/bench/internal/claimsite"
)

const (
	spreadAgents = 5

	// replicasPerUnit turns -units into the size of a set, of which the first and the last tenth are measured.
	replicasPerUnit = 5
)

func (p *plan) measureSpreading(ctx context.Context, s *subject) error {
	if err := p.measureReplicas(ctx, s, "replica", agent.Needs{}); err != nil {
		return err
	}
	return p.measureReplicas(ctx, s, "replica with Spread", agent.Needs{Spread: []agent.Spread{{}}})
}

func (p *plan) measureReplicas(ctx context.Context, s *subject, name string, needs agent.Needs) (err error) {
	ctx, cancel := context.WithTimeout(ctx, siteTimeout)
	defer cancel()
	site, err := claimsite.Start(ctx, claimsite.Config{Units: 1, Agents: spreadAgents, Dir: s.dir, Needs: needs})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, site.Close()) }()

	all := replicasPerUnit * p.units
	tenth := max(1, all/10)
	addTenth := func() error { return site.AddReplicas(ctx, tenth) }
	if err := s.inProcess(name+" in the first tenth of a set", nil, tenth, addTenth); err != nil {
		return err
	}
	if err := site.AddReplicas(ctx, all-2*tenth); err != nil {
		return err
	}
	return s.inProcess(name+" in the last tenth of a set", nil, tenth, addTenth)
}
