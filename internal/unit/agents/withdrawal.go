package agents

import (
	"context"
	"fmt"
	"maps"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/agents/fleet"
)

// reviewWithdrawal warns about the data on an agent that is deleted, and about removed labels that an ephemeral agent's certificate
// still confers.
func (p *Pools) reviewWithdrawal(ctx context.Context, r *admission.Request) {
	if r.Old == nil || !p.targetsAgent(r) || ctx.Value(fleet.OwnWrite{}) != nil {
		return
	}
	id := agentapi.ID{Resource: r.Kind.String(), Name: r.Old.GetName()}
	if r.Verb == client.Delete {
		r.Warnings = append(r.Warnings, p.of(id.Resource).records.AgentDeletionWarnings(id.Name)...)
		return
	}
	withdrawn := agentapi.Reserved(r.Old.GetLabels())
	maps.DeleteFunc(withdrawn, func(key, value string) bool { return hasLabel(r.Object.GetLabels(), key, value) })
	if len(withdrawn) == 0 || !fleet.Ephemeral(r.Object) {
		return
	}
	if lease, err := p.Leases().Get(ctx, agentapi.LeaseNamespace, id.Lease(), client.Cached()); err == nil {
		id.Instance = fleet.Holder(lease)
	}
	maps.DeleteFunc(withdrawn, func(key, value string) bool { return !hasLabel(id.Conferred(), key, value) })
	if len(withdrawn) > 0 {
		const text = "the machine gets the labels %s back if it registers again: to prevent that, delete the agent, which then needs a token"
		r.Warnings = append(r.Warnings, fmt.Sprintf(text, withdrawn))
	}
}

func hasLabel(labels map[string]string, key, value string) bool {
	actual, ok := labels[key]
	return ok && actual == value
}
