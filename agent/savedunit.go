package agent

import (
	"path/filepath"
	"strconv"

	"github.com/keelson-dev/keelson/apiserver/kind"
)

// savedUnit is the state of a Stay unit's unitFile. The file has the newest version that the agent has seen, from the unit's first start
// until it must no longer start.
type savedUnit struct {
	newest    kind.Instance
	cluster   uint64          // Agent.restored when newest was seen; revisions are in order only within a cluster
	written   kind.Instance   // nil before the worker's first start
	peers     []kind.Instance // what peersFile has
	forgotten bool            // permanently
}

// withSaved calls use with exclusive access to the state and the file, if this is a Stay unit.
func (w *worker) withSaved(use func(*savedUnit)) {
	if w.stays() {
		w.saving <- struct{}{}
		defer func() { <-w.saving }()
		use(&w.saved)
	}
}

// saveUnit begins to keep a copy of a Stay unit that is about to start.
func (w *worker) saveUnit(unit kind.Instance) {
	w.noteVersion(unit)
	w.withSaved(w.writeNewest)
	w.resumeInputs()
}

// noteVersion brings the copy up to date. The watch can be behind the agent's own writes, so the order of the calls means nothing.
func (w *worker) noteVersion(unit kind.Instance) {
	w.withSaved(func(s *savedUnit) {
		cluster := w.agent.restored.Load()
		if s.newest != nil && s.cluster == cluster && revisionOf(unit) <= revisionOf(s.newest) {
			return
		}
		s.newest, s.cluster = unit, cluster
		if s.written != nil {
			w.writeNewest(s)
		}
	})
}

func (w *worker) writeNewest(s *savedUnit) {
	if s.forgotten || s.written == s.newest {
		return
	}
	s.written = s.newest
	unit := w.kind.Copy(s.newest)
	w.kind.Stamp(unit)
	w.save(unitFile, unit)
}

// offlineUnit returns the version with which the unit starts while the control plane cannot be asked.
func (w *worker) offlineUnit() kind.Instance {
	unit := w.unit()
	w.withSaved(func(s *savedUnit) { unit = s.newest })
	return unit
}

// forgetUnit keeps a Stay unit from being started offline.
func (w *worker) forgetUnit() {
	w.withSaved(func(s *savedUnit) {
		s.forgotten = true
		w.remove(filepath.Join(w.dir, unitFile))
		w.removeSavedInputs()
	})
}

func revisionOf(unit kind.Instance) int64 {
	revision, _ := strconv.ParseInt(unit.GetResourceVersion(), 10, 64) // without one, it is the oldest
	return revision
}
