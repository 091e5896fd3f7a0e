package agent

import (
	"context"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
)

// prover is the watcher of a unit whose template has yet to prove itself to its set.
type prover struct{ *binding }

// watch sets ExtendedStatus.Proven once the run has been ready for long enough. The control plane could measure the time itself, but only a
// write shows that the machine still works and can reach it. A member of release 2ca0ad0b drops the field, and so can a restore, so the
// proof is repeated whenever it is missing.
func (p prover) watch(a *attempt) {
	due := func(unit kind.Instance) bool {
		s := p.status(unit)
		return s.Available() && (s.Keelson == nil || !s.Keelson.Proven)
	}
	for a.ctx.Err() == nil && p.awaitUnit(a.ctx, due) {
		since := p.status(p.unit()).AvailableAt
		interrupted := func(unit kind.Instance) bool { return !due(unit) || !p.status(unit).AvailableAt.Equal(since) }
		period, cancel := context.WithTimeout(a.ctx, agentapi.ProofOf(a.unit))
		lasted := !p.awaitUnit(period, interrupted) && a.ctx.Err() == nil
		cancel()
		if !lasted {
			continue
		}
		agentapi.WaitWhileFrozen(a.ctx)
		_, err := p.write(a.ctx, always, func(unit kind.Instance, s *UnitStatus) error {
			if !interrupted(unit) && a.ready.Load() {
				s.extended().Proven = true
			}
			return nil
		})
		if err != nil { // the run or the binding is over
			return
		}
	}
}
