package agents

import (
	"context"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/selection"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/authz"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/clusterinfo"
	"github.com/keelson-dev/keelson/internal/conn/unitcall"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/enrollment"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
)

// Authorize implements authz.Authorizer. It allows the requests that agents and their tokens need, and denies everything to an agent whose
// name was taken over. Admission checks the content of writes. It also allows the call for which a unit's token was verified,
// and the patch that carries out a claim.
func (p *Pools) Authorize(ctx context.Context, a authz.Attributes) (authz.Decision, error) {
	if a.Subresource != "" && unitcall.Unit(ctx, &a) != nil {
		return authz.Decision{Allowed: true, Reason: "the unit has a token for the handler's audience"}, nil
	}
	target := agentapi.ClaimTarget{User: a.User.Name, Group: a.Group, Resource: a.Resource, Namespace: a.Namespace, Name: a.Name}
	if a.Verb == "patch" && a.Subresource == "" && agentapi.IsClaimOf(ctx, target) {
		return authz.Decision{Allowed: true, Reason: "the user may claim from the unit's set"}, nil
	}
	r := request{a}
	if r.is(kind.ConfigMap.Kind(), "", "get") && a.Namespace == metav1.NamespacePublic && a.Name == clusterinfo.Name {
		return authz.Decision{Allowed: true}, nil // the CA, which a joining agent reads before it sends its token
	}
	requestsCertificate := r.is(kind.CertificateSigningRequest.Kind(), "", "create", "get")
	readsMembers := r.is(kind.Endpoints.Kind(), "", "get") && a.Namespace == metav1.NamespaceDefault && a.Name == "kubernetes"
	id, ok := agentapi.Parse(a.User.Name, a.User.Groups)
	pool := p.of(id.Resource)
	if !ok || pool == nil {
		allowed := (requestsCertificate && enrollment.HasToken(&a.User)) || (readsMembers && a.User.In(agentapi.GatewayGroup))
		return authz.Decision{Allowed: allowed}, nil
	}
	if why := enrollment.AwaitsReadmission(&a.User); why != "" {
		return authz.Decision{}, apierrors.NewServiceUnavailable("cannot repeat the enrollment that the restore has lost: " + why)
	}
	ownLease := a.Namespace == agentapi.LeaseNamespace && a.Name == id.Lease()
	if ownLease && r.is(kind.Lease.Kind(), "", "get") { // this is how an agent learns that it was replaced
		return authz.Decision{Allowed: true}, nil
	}
	if current, err := p.holdsName(ctx, id); err != nil {
		return authz.Decision{}, err
	} else if !current {
		return authz.Decision{Denied: true, Reason: "another agent has joined under the name " + id.Name}, nil
	}
	switch {
	case requestsCertificate,
		r.is(kind.Event.Kind(), "", "create", "update", "patch"),
		r.is(kind.Lease.Kind(), "", "update") && ownLease,
		r.is(kind.Lease.Kind(), "", "create") && a.Namespace == agentapi.LeaseNamespace,
		readsMembers,
		r.is(pool.Kind, "", "create"):
		return authz.Decision{Allowed: true}, nil
	case r.is(pool.Kind, "", "get", "list", "watch"), r.is(pool.Kind, "status", "get", "update", "patch"),
		r.is(pool.Kind, agentapi.HeartbeatSubresource, "create"), r.is(pool.Kind, agentapi.DataSubresource, "create"),
		r.is(pool.Kind, agentapi.RunsSubresource, "create"):
		return decide(a.Name == id.Name, "an agent may access only its own object, %s", id.Name), nil
	case r.is(kind.Secret.Kind(), "", "get", "list", "watch") && a.Name != "":
		return pool.authorizeSecret(ctx, a.Namespace, a.Name, id)
	case r.is(kind.Namespace.Kind(), "", "get"):
		return pool.authorizeNamespace(ctx, a.Name, id.Name)
	}
	if units := pool.kindOf(func(k *kind.Kind) bool { return a.Resource == k.Plural && a.Group == k.Group }); units != nil {
		return units.authorize(ctx, &r, id.Name)
	}
	return authz.Decision{}, nil
}

func (u *unitKind) authorize(ctx context.Context, r *request, agent string) (authz.Decision, error) {
	switch {
	case r.is(u.Units, "", "list", "watch"):
		selected := slices.ContainsFunc(r.Fields, func(f fields.Requirement) bool {
			return u.selectsAgent(r.Version, f.Field) && f.Value == agent && (f.Operator == selection.Equals || f.Operator == selection.DoubleEquals)
		})
		if !selected {
			if peers, err := u.selectsPeers(ctx, r, agent); peers || err != nil {
				return authz.Decision{Allowed: peers}, err
			}
		}
		return decide(selected, "an agent may list and watch only with the field selector %s=%s", u.Field, agent), nil
	case r.is(u.Units, "", "get"), r.is(u.Units, "status", "get", "update", "patch"), r.is(u.Units, agentapi.SavedLogSubresource, "create"),
		r.is(u.Units, agentapi.TokensSubresource, "create"):
		bound, err := u.isBound(ctx, r.Namespace, r.Name, agent)
		return decide(bound, "an agent may access only %s whose %s is %s", u.Units.Plural, u.Field, agent), err
	}
	return authz.Decision{}, nil
}

// authorizeSecret allows an agent to read the Secrets that its units need. The API server asks again before it sends a change to a watch,
// so the units are read consistently: a value that is written after the last unit has ended must not pass.
func (p *pool) authorizeSecret(ctx context.Context, namespace, name string, id agentapi.ID) (authz.Decision, error) {
	if len(p.Runs) == 0 || namespace == "" {
		return authz.Decision{}, nil
	}
	for _, u := range p.kinds {
		if !u.Units.Namespaced {
			continue
		}
		units, err := u.declared.view.Holders(ctx, namespace, id.Name)
		if err != nil {
			return authz.Decision{}, err
		}
		for _, unit := range units {
			needs, _ := u.declared.needs(unit)
			if !slices.Contains(needs.Secrets, name) {
				continue
			}
			own, err := p.view.OwnsBinding(ctx, id, u.declared.status(unit).Fence)
			if own && err == nil {
				own, err = p.hasReserved(ctx, id.Name, needs.Selector)
			}
			if own || err != nil {
				return authz.Decision{Allowed: err == nil}, err
			}
		}
	}
	return decide(false, "an agent may get only the Secrets in the Needs of its units"), nil
}

// authorizeNamespace allows an agent to read the namespaces of its units, whose UIDs separate the entries of its cache.
func (p *pool) authorizeNamespace(ctx context.Context, namespace, agent string) (authz.Decision, error) {
	if len(p.Runs) == 0 || namespace == "" {
		return authz.Decision{}, nil
	}
	for _, u := range p.kinds {
		if !u.Units.Namespaced {
			continue
		}
		if units, err := u.declared.view.Holders(ctx, namespace, agent); len(units) > 0 || err != nil {
			return authz.Decision{Allowed: err == nil}, err
		}
	}
	return decide(false, "an agent may get only the namespaces of its units"), nil
}

// Rules implements authz.RuleLister. An agent's permissions depend on objects, so its list is incomplete.
func (p *Pools) Rules(_ context.Context, user authn.User, _ string) (authz.Rules, error) {
	_, agent := agentapi.Parse(user.Name, user.Groups)
	return authz.Rules{Incomplete: agent || enrollment.HasToken(&user)}, nil
}

type request struct{ authz.Attributes }

func (r *request) is(k *kind.Kind, subresource string, verbs ...string) bool {
	return r.Resource == k.Plural && r.Group == k.Group && r.Subresource == subresource && slices.Contains(verbs, r.Verb)
}

func decide(allowed bool, otherwise string, args ...any) authz.Decision {
	if allowed {
		return authz.Decision{Allowed: true}
	}
	return authz.Decision{Reason: fmt.Sprintf(otherwise, args...)}
}

// holdsName reports whether no other instance holds the agent's Lease.
func (p *Pools) holdsName(ctx context.Context, id agentapi.ID) (bool, error) {
	return fleet.Confirmed(func(opts ...client.Option) (bool, error) {
		lease, err := p.Leases().Get(ctx, agentapi.LeaseNamespace, id.Lease(), opts...)
		if apierrors.IsNotFound(err) {
			return true, nil
		}
		return err == nil && fleet.Holder(lease) == id.Instance, err
	})
}

// isBound reports whether a unit exists and is bound to an agent.
func (u *unitKind) isBound(ctx context.Context, namespace, name, agent string) (bool, error) {
	if name == "" || u.Units.Namespaced != (namespace != "") {
		return false, nil
	}
	return fleet.Confirmed(func(opts ...client.Option) (bool, error) {
		unit, err := client.For(u.pools.Client, kind.Untyped(u.Units)).Get(ctx, namespace, name, opts...)
		return err == nil && u.agentOf(unit) == agent, client.IgnoreNotFound(err)
	})
}
