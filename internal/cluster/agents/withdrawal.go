package agents

import (
	"context"
	"fmt"
	"maps"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/agentapi"
	"github.com/keelson-dev/keelson/internal/cluster/agents/fleet"
)

// reviewWithdrawal warns if a write of an agent's object seems to withdraw access that the machine's certificate still grants.
func (p *Pools) reviewWithdrawal(ctx context.Context, r *admission.Request) {
	if r.Old == nil || !p.targetsAgent(r) || ctx.Value(fleet.OwnWrite{}) != nil {
		return
	}
	id := agentapi.ID{Resource: r.Kind.String(), Name: r.Old.GetName()}
	warn := func(problem string) {
		r.Warnings = append(r.Warnings, fmt.Sprintf("%s: to prevent that, revoke the certificates of %s", problem, id.User()))
	}
	if r.Verb == client.Delete {
		warn("the machine can register again without a token")
		r.Warnings = append(r.Warnings, p.of(id.Resource).records.AgentDeletionWarnings(id.Name)...)
		return
	}
	withdrawn := agentapi.Reserved(r.Old.GetLabels())
	maps.DeleteFunc(withdrawn, func(key, value string) bool { return hasLabel(r.Object.GetLabels(), key, value) })
	if len(withdrawn) == 0 {
		return
	}
	if lease, err := p.Leases().Get(ctx, agentapi.LeaseNamespace, id.Lease(), client.Cached()); err == nil {
		id.Instance = fleet.Holder(lease)
	}
	maps.DeleteFunc(withdrawn, func(key, value string) bool { return !hasLabel(id.Conferred(), key, value) })
	if len(withdrawn) > 0 {
		warn(fmt.Sprintf("the machine gets the labels %s back if it registers again", withdrawn))
	}
}

func hasLabel(labels map[string]string, key, value string) bool {
	actual, ok := labels[key]
	return ok && actual == value
}
