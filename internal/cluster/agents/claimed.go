package agents

import (
	"context"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/cluster/unitstate"
)

// claimLabel returns "" for nil, and for a unit that is not claimed.
func claimLabel(unit kind.Instance) string {
	if unit == nil {
		return ""
	}
	return unit.GetLabels()[agentapi.ClaimLabel]
}

// claimName returns the name by which the store keeps two units from holding one claim.
func (d *declared) claimName(namespace, label string) string {
	return "units/" + d.Units.String() + "/" + namespace + "/" + label
}

// heldClaim returns the claimName of the claim whose retry gets a unit, or "". unit may be nil.
func (d *declared) heldClaim(unit kind.Instance) string {
	label := claimLabel(unit)
	if label == "" || unit.GetLabels()[agent.SetLabel] == "" || unit.GetDeletionTimestamp() != nil || d.status(unit).Ended() {
		return ""
	}
	return d.claimName(unit.GetNamespace(), label)
}

// withClaimNames returns the kind of units with heldClaim added to its Strategy.Claims.
func (d *declared) withClaimNames(k *kind.Kind) *kind.Kind {
	return k.With(kind.Strategy{Claims: func(unit kind.Instance) (names []string) {
		if k.Claims != nil {
			names = k.Claims(unit)
		}
		if name := d.heldClaim(unit); name != "" {
			names = append(slices.Clip(names), name)
		}
		return names
	}})
}

// turnsToStay reports whether a write claims a bound unit, and changes nothing in its policy but Move to Stay. old may be nil.
func (d *declared) turnsToStay(unit, old kind.Instance) bool {
	if d.sets == nil || old == nil || claimLabel(unit) == "" || claimLabel(old) != "" || !unitstate.Holds(d.status(old)) {
		return false
	}
	needs, _ := d.needs(unit) // guard reports a panic
	policy := d.status(old).Policy
	moves := policy.OnLost == "" || policy.OnLost == agent.Move
	policy.OnLost = agent.Stay
	return moves && needs.Policy == policy
}

// guardClaim returns why a write of a unit is denied for what it does to a claim, or "". old may be nil.
func (d *declared) guardClaim(ctx context.Context, r *admission.Request, unit, old kind.Instance) string {
	was, now, claiming := claimLabel(old), claimLabel(unit), agentapi.ClaimOf(ctx)
	switch {
	case d.sets == nil:
		return ""
	case was != "" && now != was, claiming != "" && now != claiming:
		return "the label " + agentapi.ClaimLabel + " cannot be changed or removed: delete the unit to release it"
	case now == was:
		return ""
	case claiming == "" && !r.User.In(authn.GroupMasters): // who may import a unit that was claimed
		return fmt.Sprintf("only the subresource %s of a set adds the label %s", agentapi.ClaimSubresource, agentapi.ClaimLabel)
	case !d.turnsToStay(unit, old):
		return ""
	}
	name := d.status(old).Agent
	lease, err := d.pools.leases().Get(ctx, agentapi.LeaseNamespace, d.leaseName(name), client.Cached())
	if err == nil && !slices.Contains(agentapi.StateOf(lease).Features, agentapi.StayFeature) { // any later process reads the new policy
		return name + " runs an earlier release, which cannot change a unit's policy to Stay: upgrade that agent"
	}
	return ""
}

// discardIfRestored deletes a free unit that has run or had data before a restore, so that its set replaces it. It may have been claimed
// since the backup, and would give that claimant's memory and files to another. Its directory stays: see orderRemoval.
func (d *declared) discardIfRestored(ctx context.Context, unit kind.Instance) (discarded bool, _ error) {
	e, err := d.readDataEpoch(ctx)
	if err != nil || e.Cluster == 0 {
		return false, err
	}
	if e.Revision == 0 {
		return false, apierrors.NewTooManyRequests("the control plane has just been restored", 1)
	}
	s := d.status(unit)
	if (s.Fence == 0 || !e.precedes(s.Fence)) && (s.Data() == nil || !e.precedes(s.Data().Generation)) {
		return false, nil
	}
	units := client.For(d.pools.client, kind.Untyped(d.Units))
	err = units.Delete(ctx, unit.GetNamespace(), unit.GetName(), client.IfUID(unit.GetUID()), client.IfVersion(unit.GetResourceVersion()))
	if apierrors.IsConflict(err) { // it is examined again
		return true, nil
	}
	return true, client.IgnoreNotFound(err)
}
