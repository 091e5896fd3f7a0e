package command

import (
	"context"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// dataOn returns the directories that an agent keeps. A user who may not list them gets none.
func (r *remote) dataOn(ctx context.Context, pool controlplane.Agents, agentName string) ([]dataDirectory, error) {
	if len(pool.Runs) == 0 {
		return nil, nil
	}
	dirs, err := r.dataDirectories(ctx)
	if apierrors.IsForbidden(err) {
		return nil, nil
	}
	return slices.DeleteFunc(dirs, func(d dataDirectory) bool {
		return d.Agent != agentName || d.State == agentapi.DataRemoving || d.State == agentapi.DataMissing || !d.isIn(pool)
	}), err
}

// isIn reports whether the directory's owner is of a kind that a pool runs.
func (d dataDirectory) isIn(pool controlplane.Agents) bool {
	return slices.ContainsFunc(pool.Runs, func(u agent.AnyUnits) bool { return u.Untyped().Kind.Kind().String() == d.Owner.Resource })
}

// returningMembers describes the members of ordered sets that have their data on an agent. Between two units, nothing else shows that.
func (r *remote) returningMembers(ctx context.Context, pool controlplane.Agents, agentName string) (members []string, _ error) {
	dirs, err := r.dataOn(ctx, pool, agentName)
	for _, d := range dirs {
		if d.Owner.Member && !d.perAgent && d.State == agentapi.DataOwned {
			members = append(members, fmt.Sprintf("%s (its data is on %s)", d.describeOwner(), agentName))
		}
	}
	return members, err
}

// noteRemainingData warns an operator who may be about to destroy a drained machine.
func (r *remote) noteRemainingData(ctx context.Context, pool controlplane.Agents, agentName string) {
	dirs, err := r.dataOn(ctx, pool, agentName)
	if err != nil {
		r.note("Warning: cannot tell whether %s still has lasting data: %v", agentName, err)
	}
	var owners []string
	for _, d := range dirs {
		owners = append(owners, fmt.Sprintf("%s (%s)", d.describeOwner(), d.State))
	}
	if len(owners) > 0 {
		r.note(`Warning: %s still has the lasting data of %s; see "data list" before you destroy the machine`, agentName, abbreviate(owners))
	}
}
