package command

import (
	"context"
	"fmt"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/controlplane"
	"github.com/keelson-dev/keelson/internal/agentapi"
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
	return slices.DeleteFunc(dirs, func(d dataDirectory) bool {
		return d.Agent != agentName || !d.isOnlyCopy() || !d.isIn(pool)
	}), err
}

func (d dataDirectory) isOnlyCopy() bool {
	record := agentapi.DataRecordOf(d.lease)
	return record.IsOnlyCopy(*record.Find(d.generation))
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
	dirs, _ := r.dataOn(ctx, pool, agentName) // noteRemainingData reports the error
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

// noteRemainingData warns an operator who may be about to destroy a drained machine. After --move-data, it is an error if a set would
// still need a directory.
func (r *remote) noteRemainingData(ctx context.Context, pool controlplane.Agents, agentName string, moved bool) error {
	dirs, err := r.dataOn(ctx, pool, agentName)
	if err != nil && moved {
		return fmt.Errorf("cannot tell whether %s still has lasting data: %w", agentName, err)
	} else if err != nil {
		r.note("Warning: cannot tell whether %s still has lasting data: %v", agentName, err)
	}
	var movable, others []string
	for _, d := range dirs {
		if owner := fmt.Sprintf("%s (%s)", d.describeOwner(), d.State); d.movesInDrain() {
			movable = append(movable, owner)
		} else {
			others = append(others, owner)
		}
	}
	const stays = "%s still has the lasting data of %s"
	if len(others) > 0 {
		const advice = `, which does not move: see "data list", and "data export" what you need before you destroy the machine`
		r.note("Warning: "+stays+advice, agentName, abbreviate(others))
	}
	const advice = `: run "drain %[1]s --move-data --to AGENT" before you destroy the machine`
	switch {
	case len(movable) > 0 && moved:
		return fmt.Errorf(stays+", for which there is no unit to place"+advice+`, or "data remove"`, agentName, abbreviate(movable))
	case len(movable) > 0:
		r.note("Warning: "+stays+advice, agentName, abbreviate(movable))
	}
	return nil
}
