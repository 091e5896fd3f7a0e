package agent

import (
	"context"
	"os"
	"path/filepath"

	"k8s.io/apimachinery/pkg/fields"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/agentapi"
)

// awaitPredecessors waits for the units that are still stopping here although the control plane has given their resources away. One
// that outlives its grace period holds back only its own next binding.
func (w *worker) awaitPredecessors() {
	_, err := os.Stat(filepath.Join(w.dir, unitFile))
	ranHere := err == nil // so it has waited already, and must be able to start offline
	for _, s := range w.agent.supervisors {
		// Each kind has its own watch, which can be behind the one that has reported this unit.
		if s != w.supervisor && !ranHere {
			_ = w.retry(w.wanted, always, s.unbindSuperseded) // fails only if the unit is not to start
		}
		for _, other := range *s.workers.Load() {
			if other == w || other.finished.isSet() || !other.superseded() {
				continue
			}
			overdue := other.overdue.done
			if other.unit().GetUID() == w.unit().GetUID() {
				overdue = nil
			}
			select {
			case <-other.finished.done:
			case <-overdue:
			case <-w.wanted.Done():
			}
		}
	}
}

// unbindSuperseded stops the started units that hold no resources according to a consistent read.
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
	page, err := client.For(s.agent.Client(), kind.Untyped(s.kind)).List(ctx, client.Fields(own))
	if err != nil {
		return err
	}
	for _, unit := range page.Items {
		if active(s.status(unit)) {
			delete(started, s.bindingOf(unit))
		}
	}
	for _, w := range started {
		w.unbind()
	}
	return nil
}
