package command

import (
	"context"
	"fmt"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/datacopy"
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
	return slices.DeleteFunc(dirs, func(d dataDirectory) bool { return !d.isOnlyCopyOn(pool, agentName) }), err
}

func (d dataDirectory) isOnlyCopyOn(pool controlplane.Agents, agentName string) bool {
	record := agentapi.DataRecordOf(d.lease)
	return d.Agent == agentName && d.isIn(pool) && record.IsOnlyCopy(*record.Find(d.generation))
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

// movesInDrain reports whether --move-data takes the directory along, given a target. An idle unit gets a new one instead.
func (d dataDirectory) movesInDrain() bool {
	inUse := d.State == agentapi.DataOwned || d.State == agentapi.DataRetained
	return inUse && !d.perAgent && !agentapi.DataRecordOf(d.lease).Idle
}

// notePinnedData tells the user how to proceed before a drain waits for units with data.
func (r *remote) notePinnedData(ctx context.Context, pool controlplane.Agents, agentName string) {
	dirs, _ := r.dataOn(ctx, pool, agentName) // checkRemainingData reports the error
	var owners []string
	for _, d := range dirs {
		if d.State == agentapi.DataOwned && d.movesInDrain() {
			owners = append(owners, d.describeOwner())
		}
	}
	if len(owners) > 0 {
		r.note("Warning: these keep their lasting data on %s, unless you pass --move-data: %s", agentName, abbreviate(owners))
	}
}

func (r *remote) moveAllData(ctx context.Context, pool controlplane.Agents, agentName, to string) error {
	if len(pool.Runs) == 0 {
		return nil
	}
	printers := map[agentapi.DataOwner]*movePrinter{}
	drain := datacopy.Drain{Agent: agentName, To: to}
	drain.Progress = func(owner agentapi.DataOwner, p datacopy.MoveProgress) {
		if printers[owner] == nil {
			printers[owner] = &movePrinter{remote: r, subject: owner.Describe()}
		}
		printers[owner].print(p)
	}
	return r.dataPool(pool).MoveAll(ctx, drain)
}

// checkRemainingData fails if the destruction of a drained machine would lose data that was neither given up nor is disposable. With leave,
// it only names that data.
func (r *remote) checkRemainingData(ctx context.Context, pool controlplane.Agents, agentName string, moved, leave bool) error {
	left, err := r.remainingData(ctx, pool, agentName)
	switch {
	case err != nil && leave:
		r.note("Warning: cannot tell whether %s still has lasting data: %v", agentName, err)
		return nil
	case err != nil:
		return fmt.Errorf("cannot tell whether %s still has lasting data: %w", agentName, err)
	case leave:
		left = remainingData{dispensable: slices.Concat(left.movable, left.fixed, left.dispensable)}
	}
	if len(left.dispensable) > 0 {
		r.note(`Warning: %s still has the lasting data of %s: see "data list" before you destroy the machine`,
			agentName, abbreviate(left.dispensable))
	}

	var clauses []string
	if len(left.movable) > 0 {
		advice := fmt.Sprintf(`: run "drain %s --move-data --to AGENT", or "data remove"`, agentName)
		if moved {
			advice = ", for which there is no unit to place" + advice
		}
		clauses = append(clauses, abbreviate(left.movable)+advice)
	}
	if len(left.fixed) > 0 {
		const advice = `, which does not move: "data export" what you need, and "data remove" or "data give-up" the rest`
		clauses = append(clauses, abbreviate(left.fixed)+advice)
	}
	if len(clauses) == 0 {
		return nil
	}
	const text = "nothing runs on %[1]s, but %[1]s still has the lasting data of %[2]s; if you keep its disk, pass --leave-data"
	return fmt.Errorf(text, agentName, strings.Join(clauses, "; and that of "))
}

// remainingData describes the directories on a drained machine.
type remainingData struct{ movable, fixed, dispensable []string }

func (r *remote) remainingData(ctx context.Context, pool controlplane.Agents, agentName string) (left remainingData, _ error) {
	if len(pool.Runs) == 0 {
		return left, nil
	}
	dirs, err := r.dataDirectories(ctx)
	if apierrors.IsForbidden(err) {
		return r.pinnedData(ctx, pool, agentName)
	}
	for _, d := range dirs {
		record, owner := agentapi.DataRecordOf(d.lease), fmt.Sprintf("%s (%s)", d.describeOwner(), d.State)
		isDisposable := record.Idle && d.State == agentapi.DataOwned
		switch {
		case !d.isOnlyCopyOn(pool, agentName):
		case d.State == agentapi.DataGivenUp || d.doomed || isDisposable:
			left.dispensable = append(left.dispensable, owner)
		case d.movesInDrain():
			left.movable = append(left.movable, owner)
		default:
			left.fixed = append(left.fixed, owner)
		}
	}
	return left, err
}

// pinnedData is remainingData for a user who may not list directories. The units show those that they have.
func (r *remote) pinnedData(ctx context.Context, pool controlplane.Agents, agentName string) (left remainingData, _ error) {
	for _, declared := range pool.Runs {
		units, err := r.listUnits(ctx, declared.Untyped(), client.Fields(fields.OneTermEqualSelector(agentapi.PinnedField, "true")))
		if err != nil {
			return left, err
		}
		for _, u := range units {
			switch owner := describe(u.declared.Kind.Kind(), u.object); {
			case u.dataAgent() != agentName || !u.status.Data().Created:
			case u.perAgent():
				left.fixed = append(left.fixed, owner)
			default:
				left.movable = append(left.movable, owner)
			}
		}
	}
	return left, nil
}
