package agents

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/membody"
	"github.com/keelson-dev/keelson/internal/conn/unitcall"
	"github.com/keelson-dev/keelson/internal/conn/wellknown"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/agents/unittoken"
)

// AllowTokens provides the dependencies of unit tokens. Call it after SetQuorum.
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
	d := p.declaredOf(unit)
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

// declaredOf returns the kind of a unit that VerifyToken has found.
func (p *Pools) declaredOf(unit kind.Instance) *declared {
	ofUnit := func(d *declared) bool { return d.Units.GroupVersionKind() == unit.GetObjectKind().GroupVersionKind() }
	return p.declared[slices.IndexFunc(p.declared, ofUnit)]
}

// VerifyCaller is a unitcall.Verifier.
func (p *Pools) VerifyCaller(ctx context.Context, token, audience string) (*unitcall.Caller, error) {
	if !unittoken.Claimed(token) {
		return nil, nil
	}
	unit, err := p.VerifyToken(ctx, token, audience)
	if err != nil {
		return nil, err
	}
	user := authn.User{
		Name:   wellknown.UnitUser(p.declaredOf(unit).Units.String(), unit.GetNamespace(), unit.GetName()),
		UID:    string(unit.GetUID()),
		Groups: []string{wellknown.UnitGroup, authn.GroupAuthenticated},
	}
	return &unitcall.Caller{Unit: unit, User: user}, nil
}

// checkAudiences rejects a kind.Handler with an Audience that no unit could call.
func (p *Pools) checkAudiences(kinds []*kind.Kind) error {
	for _, k := range kinds {
		if k == nil {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(k.Handlers)) {
			switch audience := k.Handlers[name].Audience; {
			case audience == "":
			case len(p.declared) == 0:
				return fmt.Errorf("%s/%s has the Audience %q, but there is no kind of units to call it: set Agents.Runs", k, name, audience)
			case k.Namespaced && !slices.ContainsFunc(p.declared, func(d *declared) bool { return d.Units.Namespaced }):
				return fmt.Errorf("%s/%s has the Audience %q, but units call only objects in their own namespace, and all kinds in "+
					"Agents.Runs are cluster-scoped: give the handler to a cluster-scoped kind", k, name, audience)
			case !k.Handlers[name].AnyObject && !slices.ContainsFunc(p.declared, func(d *declared) bool { return k.Is(d.Units) }):
				return fmt.Errorf("%s/%s has the Audience %q, but units call only their own objects, and this kind is not in Agents.Runs: "+
					"set AnyObject, and check Call.Unit in the handler", k, name, audience)
			}
		}
	}
	return nil
}
