package agents

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/cluster/agents/fleet"
	"github.com/keelson-dev/keelson/internal/cluster/agents/unittoken"
	"github.com/keelson-dev/keelson/internal/conn/membody"
)

// AllowTokens provides what the tokens of units depend on. It follows SetQuorum.
func (p *Pools) AllowTokens(keys unittoken.Keys, revocations unittoken.Revocations) {
	p.tokens = &unittoken.Authority{Member: &p.Member, Keys: keys, Revocations: revocations, Quorum: p.quorum}
	for _, d := range p.declared {
		p.tokens.Kinds = append(p.tokens.Kinds, d.view)
	}
}

// serveTokens serves agentapi.TokensSubresource.
func (d *declared) serveTokens(ctx context.Context, call kind.Call) (io.ReadCloser, error) {
	unit, user := call.Object, fleet.UserOf(call.User.Username, call.User.UID, call.User.Groups, call.User.Extra)
	tokens, err := d.pools.tokens.Issue(ctx, d.view, unit, call.Query.Get("binding"), user)
	if errors.Is(err, authn.ErrInvalid) {
		err = apierrors.NewForbidden(d.Units.GroupResource(), unit.GetName(), err)
	}
	if err != nil {
		return nil, err
	}
	needs, err := d.needs(unit)
	if err != nil {
		return nil, err
	}
	if allowed, err := d.hasReserved(ctx, d.agentOf(unit), needs.Selector); err != nil {
		return nil, err
	} else if !allowed {
		return nil, apierrors.NewForbidden(d.Units.GroupResource(), unit.GetName(), errors.New("its agent lacks a reserved label that it needs"))
	}
	body, err := json.Marshal(tokens)
	return membody.New(body), err
}

// VerifyToken implements controlplane.Self.AuthenticateUnit.
func (p *Pools) VerifyToken(ctx context.Context, token, audience string) (kind.Instance, error) {
	if len(p.declared) == 0 {
		return nil, errors.New("the control plane has no units: set Agents.Runs")
	}
	unit, err := p.tokens.Verify(ctx, token, audience)
	if err != nil || p.quorum().Err() == nil {
		return unit, err
	}
	ofUnit := func(d *declared) bool { return d.Units.GroupVersionKind() == unit.GetObjectKind().GroupVersionKind() }
	d := p.declared[slices.IndexFunc(p.declared, ofUnit)]
	switch outage, policy := p.streams.outageAge(), d.status(unit).Policy; {
	case d.ServeWithoutQuorum != 0 && outage >= d.ServeWithoutQuorum:
		return nil, p.noQuorum("Agents.ServeWithoutQuorum does not let it accept tokens")
	case policy.OnLost == agent.Exclusive && outage >= d.Timeout+policy.GracePeriod():
		return nil, p.noQuorum(fmt.Sprintf("the session of %s %s may have expired", d.Units.Name, unit.GetName()))
	case outage >= d.Timeout:
		if why := d.whyMaybeMoved(unit); why != "" {
			return nil, p.noQuorum(why)
		}
	}
	return unit, nil
}
