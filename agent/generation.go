package agent

import (
	"time"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// generationDelay keeps the report of a generation from competing with the writes that follow a change, such as a claim.
const generationDelay = time.Second

// generationReporter is the watcher that sets ExtendedStatus.FollowedGeneration. Only the agent knows whether a run that continues after
// a change has the new spec, or has yet to restart for it. It writes nothing for a unit whose spec does not change.
type generationReporter struct{ *preparation }

// watch reports each generation once, and again after a restore. It does not rely on the status, because a member of release 2ca0ad0b drops
// the field.
func (r generationReporter) watch(a *attempt) {
	var reported int64
	var cluster uint64
	due := func(unit kind.Instance) bool {
		return (unit.GetGeneration() != reported || cluster != r.link.restored.Load()) && r.followed(a, unit) != 0
	}
	for r.awaitUnit(a.ctx, due) && rungroup.Sleep(a.ctx, generationDelay) {
		reported, cluster = r.unit().GetGeneration(), r.link.restored.Load()
		_, err := r.write(a.ctx, always, func(unit kind.Instance, s *UnitStatus) error {
			if generation := r.followed(a, unit); generation != 0 && s.is(unitstate.Started) {
				s.extended().FollowedGeneration = generation
			}
			return nil
		})
		if err != nil { // the run or the binding is over
			return
		}
	}
}

// followed returns the generation of a later version of the unit if that applies to an attempt without a restart, and otherwise 0.
func (r generationReporter) followed(a *attempt, unit kind.Instance) int64 {
	started := a.unit
	if unit.GetGeneration() <= started.GetGeneration() || undecodable.Is(started) || undecodable.Is(unit) {
		return 0
	}
	if a.runner.backend != nil { // containers are compared only for this policy, but follow a change under no policy
		started = r.kind.Copy(started)
		r.status(started).Policy.Restart = Always
	}
	aware := a.runner.restarts != nil || a.readsChanges.Load()
	if r.kind.SameSpec(started, unit) || (aware && !r.replaces(started, unit)) {
		return unit.GetGeneration()
	}
	return 0
}
