package agents

import (
	"context"
	"fmt"
	"maps"

	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/enrollment"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// conferLabels gives the object that an agent creates the labels of its enrollment.
func (p *Pools) conferLabels(r *admission.Request) {
	if r.Verb != client.Create || r.Subresource != "" {
		return
	}
	id, ok := agentapi.Parse(r.User.Name, r.User.Groups)
	if pool := p.of(id.Resource); ok && pool != nil && r.Kind.Is(pool.Kind) {
		r.Object.SetLabels(labels.Merge(id.Conferred(), r.Object.GetLabels()))
		r.Object.SetAnnotations(fleet.With(r.Object.GetAnnotations(), agentapi.InstanceAnnotation, id.Origin()))
	}
}

// noteLabeled records which machine the first reserved labels on an existing object belong to. An earlier release may have registered the
// object, or given its name to another machine.
func (p *Pools) noteLabeled(ctx context.Context, r *admission.Request) error {
	isUpdate := r.Old != nil && r.Object != nil
	if !isUpdate || r.Subresource != "" || r.Kind.Namespaced {
		return nil
	}
	first := len(agentapi.Reserved(r.Object.GetLabels())) > 0 && len(agentapi.Reserved(r.Old.GetLabels())) == 0
	if !first || !p.Has(r.Kind) || ctx.Value(fleet.OwnWrite{}) != nil { // a claim changes the Lease in the same transaction
		return nil
	}
	lease, err := p.Leases().Get(ctx, agentapi.LeaseNamespace, p.of(r.Kind.String()).view.LeaseName(r.Name))
	if err == nil {
		id := agentapi.ID{Instance: fleet.Holder(lease)}
		r.Object.SetAnnotations(fleet.With(r.Object.GetAnnotations(), agentapi.InstanceAnnotation, id.Origin()))
	}
	return client.IgnoreNotFound(err)
}

// restrictReserved denies the writes by which an agent would get reserved labels that are not its own.
func (p *pool) restrictReserved(ctx context.Context, r *admission.Request, id agentapi.ID) (denial string, err error) {
	if _, ok := r.Object.(*coordinationv1.Lease); ok && r.Namespace == agentapi.LeaseNamespace && r.Name == id.Lease() {
		if old, _ := r.Old.(*coordinationv1.Lease); fleet.Live(old) {
			return "", nil
		}
		// While there is no Lease, the certificate of any earlier holder of the name can create one.
		obj, err := client.For(p.pools.Client, kind.Untyped(p.Kind)).Get(ctx, "", id.Name)
		if err == nil && enrollment.BelongsToAnother(obj, id) && !enrollment.MatchesReserved(obj.GetLabels(), id.Conferred()) {
			const text = "the reserved labels of %s belong to another machine: remove them, or delete the object and join with a token"
			denial = fmt.Sprintf(text, id.Name)
		}
		return denial, client.IgnoreNotFound(err)
	}
	if !r.Kind.Is(p.Kind) || r.Object == nil {
		return "", nil
	}
	const advice = "only its token, an approval or an administrator sets those that begin with " + agentapi.ReservedPrefix
	if own := agentapi.Reserved(r.Object.GetLabels()); r.Verb == client.Create && r.Subresource == "" && !maps.Equal(own, id.Conferred()) {
		return fmt.Sprintf("an agent may not register with the labels %s: %s", own, advice), nil
	}
	offered := p.offeredReserved(ctx, r.Kind, r.Object)
	if len(offered) > 0 && !maps.Equal(offered, p.offeredReserved(ctx, r.Kind, r.Old)) {
		return fmt.Sprintf("an agent may not offer the labels %s: %s", offered, advice), nil
	}
	return "", nil
}

// offeredReserved returns the labels that withoutReserved drops from the offer of an object in any version.
func (p *pool) offeredReserved(ctx context.Context, version *kind.Kind, obj kind.Instance) labels.Set {
	defer fleet.Catch("Offer", new(error)) // the scheduler reports it
	obj, _ = storedAs(ctx, p.Kind, version, obj)
	if obj == nil || p.Offer == nil {
		return nil
	}
	offered := agentapi.Reserved(p.Offer(obj).Labels)
	// The object's labels take precedence.
	maps.DeleteFunc(offered, func(key, _ string) bool { return labels.Set(obj.GetLabels()).Has(key) })
	return offered
}

func withoutReserved(offer agent.Offer) agent.Offer {
	if len(agentapi.Reserved(offer.Labels)) > 0 {
		offer.Labels = agentapi.Unreserved(offer.Labels)
	}
	return offer
}

// hasReserved reports whether an agent has the reserved labels of a selector. A binding does not show that, as it may be a predecessor's.
func (p *pool) hasReserved(ctx context.Context, name string, selector map[string]string) (bool, error) {
	if len(agentapi.Reserved(selector)) == 0 {
		return true, nil
	}
	obj, err := client.For(p.pools.Client, kind.Untyped(p.Kind)).Get(ctx, "", name)
	return err == nil && enrollment.MatchesReserved(selector, obj.GetLabels()), client.IgnoreNotFound(err)
}

// evictReserved ends the bindings for which a successor lacks the reserved labels, even if it claims to be the same machine.
func (p *pool) evictReserved(ctx context.Context, successor agentapi.ID) error {
	for _, u := range p.kinds {
		d := u.declared
		if d == nil {
			continue
		}
		units, err := d.view.Holders(ctx, "", successor.Name)
		if err != nil {
			return err
		}
		for _, unit := range units {
			needs, _ := d.needs(unit)
			if enrollment.MatchesReserved(needs.Selector, successor.Conferred()) {
				continue
			}
			const message = "a machine without the reserved labels of its selector has taken over the agent's name"
			err := d.view.Evict(ctx, p.pools.Client, unit, unitstate.ReasonReplaced, message, func(kind.Instance) error { return nil })
			if err != nil {
				return err
			}
		}
	}
	return nil
}
