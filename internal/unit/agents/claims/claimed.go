package claims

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
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/internal/telemetry/origin"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitset"
	"github.com/keelson-dev/keelson/internal/unit/unitstatus"
)

// Label returns a unit's claim label, or "" if the unit is nil or not claimed.
func Label(unit kind.Instance) string {
	if unit == nil {
		return ""
	}
	return unit.GetLabels()[agentapi.ClaimLabel]
}

// claimName returns the name by which the store keeps two units from holding one claim.
func (s *Server) claimName(namespace, label string) string {
	return "units/" + s.Units.String() + "/" + namespace + "/" + label
}

// heldClaim returns the claimName of the claim whose retry gets a unit, or "". unit may be nil.
func (s *Server) heldClaim(unit kind.Instance) string {
	label := Label(unit)
	claimedFromSet := label != "" && unit.GetLabels()[agent.SetLabel] != ""
	if !claimedFromSet || unit.GetDeletionTimestamp() != nil || s.Status(unit).Ended() {
		return ""
	}
	return s.claimName(unit.GetNamespace(), label)
}

// WithClaimNames returns the kind of units with heldClaim added to its Strategy.Claims.
func (s *Server) WithClaimNames(k *kind.Kind) *kind.Kind {
	return k.With(kind.Strategy{Claims: func(unit kind.Instance) (names []string) {
		if k.Claims != nil {
			names = k.Claims(unit)
		}
		if name := s.heldClaim(unit); name != "" {
			names = append(slices.Clip(names), name)
		}
		return names
	}})
}

// TurnsToStay reports whether a write claims a bound unit, and changes nothing in its policy but Move to Stay. old may be nil.
func (s *Server) TurnsToStay(unit, old kind.Instance) bool {
	becomesClaimed := old != nil && Label(unit) != "" && Label(old) == ""
	if !becomesClaimed || !unitstatus.Holds(s.Status(old)) {
		return false
	}
	needs, _ := s.Needs(unit) // guard reports a panic
	policy := s.Status(old).Policy
	moves := policy.OnLost == "" || policy.OnLost == agent.Move
	policy.OnLost = agent.Stay
	return moves && needs.Policy == policy
}

// Guard returns why a write of a unit is denied because of its effect on a claim, or "". old may be nil.
func (s *Server) Guard(ctx context.Context, r *admission.Request, unit, old kind.Instance) string {
	was, now, claiming := Label(old), Label(unit), agentapi.ClaimOf(ctx)
	switch {
	case was != "" && now != was, claiming != "" && now != claiming:
		const denial = "the label " + agentapi.ClaimLabel + " cannot be changed or removed: delete the unit to release it"
		if old == nil {
			return denial
		}
		return denial + unitstatus.DeletionCost(old, s.Status(old))
	case now == was:
		return ""
	case claiming == "" && !r.User.In(authn.GroupMasters): // administrators may import a unit that was claimed
		return fmt.Sprintf("only the subresource %s of a set adds the label %s", agentapi.ClaimSubresource, agentapi.ClaimLabel)
	}
	return ""
}

// DiscardBeforeBinding is discardIfRestored for a unit that is about to be bound. It applies only to the pools of sets with Spare. The
// new binding would have nothing of a claimant's, but the claimant would still send requests to the unit's name.
func (s *Server) DiscardBeforeBinding(ctx context.Context, unit kind.Instance, needs *agent.Needs) (discarded bool, _ error) {
	idle := Label(unit) == "" && !needs.Busy
	if s.RestoredCluster() == 0 || !s.InSet(unit) || !idle {
		return false, nil
	}
	sets := client.For(s.Client, kind.Untyped(s.Sets.Kind()))
	set, err := sets.Get(ctx, unit.GetNamespace(), controller.OwnerOf(unit).Name, client.Cached())
	if err != nil || !unitset.HasSpare(set) {
		return false, client.IgnoreNotFound(err)
	}
	return s.discardIfRestored(ctx, unit)
}

// discardIfRestored deletes a free unit from before a restore, so that its set replaces it. It may have been claimed since the backup,
// and would give that claimant's memory and files to another. Its directory stays.
func (s *Server) discardIfRestored(ctx context.Context, unit kind.Instance) (discarded bool, _ error) {
	if restored, err := s.cfg.PrecedesRestore(ctx, unit); !restored {
		return false, err
	}
	units := client.For(s.Client, kind.Untyped(s.Units))
	ctx = origin.WithReason(ctx, "it may have been claimed since the restored backup")
	err := units.Delete(ctx, unit.GetNamespace(), unit.GetName(), client.IfUID(unit.GetUID()), client.IfVersion(unit.GetResourceVersion()))
	if apierrors.IsConflict(err) { // it is examined again
		return true, nil
	}
	return true, client.IgnoreNotFound(err)
}
