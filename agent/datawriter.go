package agent

import (
	"context"
	"sync/atomic"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/conn/undecodable"
	"github.com/keelson-dev/keelson/internal/unit/agentapi"
	"github.com/keelson-dev/keelson/internal/unit/unitstate"
)

// dataWriter remembers the version that has last been given a binding's lasting data, and keeps the earlier ones that a restore brings back
// away from that data. The record is in the data's directory, so it outlasts runs, bindings and units. It is safe for concurrent use.
type dataWriter struct {
	*binding
	files stateDir // its path is empty if the unit has no data
	last  atomic.Pointer[agentapi.DataWriter]
}

func newDataWriter(b *binding, data *unitData) *dataWriter {
	w := &dataWriter{binding: b, files: stateDir{path: data.root, disk: b.dir.disk, log: b.log}}
	w.load()
	return w
}

func (w *dataWriter) load() {
	var last agentapi.DataWriter
	if w.files.path != "" && w.files.Load(dataWriterFile, &last) {
		w.last.Store(&last)
	}
}

// note is called before a version of the unit gets the directory.
func (w *dataWriter) note(unit kind.Instance) {
	if w.files.path == "" || undecodable.Is(unit) || w.supersedes(unit) { // a prepared version can start after a later one has failed
		return
	}
	now := agentapi.AsDataWriter(unit)
	if last := w.last.Load(); last == nil || last.Unit != now.Unit || last.Spec != now.Spec {
		w.last.Store(now)
		w.files.saveOrWarn(dataWriterFile, now)
	}
}

// supersedes reports whether a later spec of the unit has had the data. The version is then restored, or the watch is behind.
func (w *dataWriter) supersedes(unit kind.Instance) bool {
	last := w.last.Load()
	if last == nil || undecodable.Is(unit) {
		return false
	}
	// A member of release 896201d6 lets an update drop agentapi.EditedAnnotation.
	neverRestored := w.link.restored.Load() == 0 && unit.GetGeneration() > last.Generation
	return !neverRestored && last.Supersedes(unit)
}

// await is the step that waits until the unit may use the directory that it has opened.
func (w *dataWriter) await(s *start) error {
	if w.last.Load() == nil || s.first { // the directory may just have been inherited
		w.load()
	}
	if last := w.last.Load(); last.OtherTemplate(w.unit()) && !w.dir.has(unitFile) { // it must be able to start offline
		q := agentapi.WaitingStart{Admitted: true, Writer: last}
		if err := w.ask(w.wanted, q, func(v agentapi.StartVerdict) { w.reportWait(v, s.previous) }); err != nil {
			return err
		}
	}

	for s.version == nil {
		unit, changed := w.watchUnit()
		if !w.supersedes(unit) {
			break
		}
		if w.link.restored.Load() != 0 {
			w.reportHeldBack(agentapi.StartVerdict{Wait: agentapi.LaterSpec(w.kind.Singular, unit)}, s.previous)
		}
		if !await(w.wanted, changed) {
			return context.Cause(w.wanted)
		}
	}
	return nil
}

// watchRun shows in the status that a run continues instead of restarting with a restored spec. restarts is preparation.replaces.
func (w *dataWriter) watchRun(a *attempt, restarts func(started, unit kind.Instance) bool) {
	held := func(unit kind.Instance) bool {
		return w.link.restored.Load() != 0 && w.supersedes(unit) && restarts(a.unit, unit)
	}
	misreported := func(unit kind.Instance) bool {
		s := w.status(unit)
		return s.is(unitstate.Running|unitstate.Adopted) && held(unit) != (s.Reason == unitstate.ReasonSpecHeld)
	}
	for {
		unit, changed := w.watchUnit()
		if misreported(unit) {
			_, _ = w.write(a.ctx, always, func(unit kind.Instance, s *UnitStatus) error { // it fails only if the run is over
				switch {
				case !misreported(unit):
				case held(unit):
					s.Reason, s.Message = unitstate.ReasonSpecHeld, agentapi.LaterSpec(w.kind.Singular, unit)
				default:
					s.Reason, s.Message = "", ""
				}
				return nil
			})
		}
		if !await(a.ctx, changed) {
			return
		}
	}
}
