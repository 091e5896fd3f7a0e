package agent

import (
	"context"
	"errors"

	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// admission implements the steps that wait until the machine has capacity for a binding.
type admission struct {
	*binding
	supervisors []*supervisor
}

// awaitAnnouncement holds back a unit that has never run on this machine, until the control plane knows the machine's ID. It may have been
// bound to another machine with the same certificate.
func (a admission) awaitAnnouncement(*start) error {
	if !a.link.announced.isSet() && !a.dir.has("") {
		await(a.wanted, a.link.announced.done)
	}
	return nil
}

// awaitPredecessors waits for the units that are still stopping here although the control plane has reassigned their resources. A unit that
// outlives its grace period delays only its own next binding.
func (a admission) awaitPredecessors(*start) error {
	ranHere := a.dir.has(unitFile) // if so, it has already waited, and must be able to start offline
	for _, s := range a.supervisors {
		// Each kind has its own watch, which can be behind the one that has reported this unit.
		if s.kind != a.kind && !ranHere {
			_ = a.retry(a.wanted, always, s.unbindSuperseded) // fails only if the unit is not to start
		}
	}
	a.awaitSuperseded()
	return nil
}

func (a admission) awaitSuperseded() {
	for _, s := range a.supervisors {
		for other := range s.departing {
			if other.binding == a.binding || other.finished.isSet() || !other.superseded() {
				continue
			}
			overdue := other.overdue.done
			if other.unit().GetUID() == a.unit().GetUID() {
				overdue = nil
			}
			select {
			case <-other.finished.done:
			case <-overdue:
			case <-a.wanted.Done():
			}
		}
	}
}

// requireWorkDir requeues the unit if the disk cannot take it. A fault of the machine must not fail one unit after another.
func (a admission) requireWorkDir(*start) error {
	if err := a.createWorkDir(); err != nil {
		a.log.Warn("returning the unit to the queue", zap.Error(err))
		rungroup.Sleep(a.wanted, retryDelay) // so that the scheduler knows before it gets the unit back
		return interrupt(unitstate.ReasonDiskError, err.Error())
	}
	return nil
}

// createWorkDir returns an error if the disk cannot take the unit. A unit that has started here before needs only its directory. So does
// one that returns to its data after a failed move.
func (a admission) createWorkDir() error {
	create := func() error { return files.MkdirAll(a.dir.join(workDir), 0o700) }
	s := a.status(a.unit())
	hasData := s.Data() != nil && s.Data().Pinned && s.Data().Created
	returns := hasData && s.LastStop() != nil && s.LastStop().Agent == s.Agent
	if (s.StartedAt != nil || returns) && create() == nil {
		return nil
	}
	if problem := a.dir.disk.check(); problem != "" {
		return errors.New("the agent takes no new units: " + problem)
	}
	return a.dir.disk.Write(create)
}

// unbindSuperseded stops or holds the started units that hold no resources according to a consistent read.
func (s *supervisor) unbindSuperseded(ctx context.Context) error {
	started := map[string]*worker{}
	for binding, w := range *s.workers.Load() {
		if w.started.Load() && !w.finished.isSet() {
			started[binding] = w
		}
	}
	if len(started) == 0 {
		return nil
	}
	own := fields.OneTermEqualSelector(agentapi.UnitField, s.agent.id.Name)
	for _, ended := range []Phase{Succeeded, Failed, Canceled} {
		own = fields.AndSelectors(own, fields.OneTermNotEqualSelector(agentapi.PhaseField, string(ended)))
	}
	page, err := client.For(s.agent.Client(), kind.Untyped(s.kind)).List(s.allowPlaceholders(ctx), client.Fields(own))
	if err != nil {
		return err
	}
	for _, unit := range page.Items {
		if w := started[s.bindingOf(unit)]; w != nil && !s.status(unit).is(unitstate.OnAgent) {
			w.unbind(ErrUnbound)
		}
		delete(started, s.bindingOf(unit))
	}
	for _, w := range started {
		w.vanish()
	}
	return nil
}
