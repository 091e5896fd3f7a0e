package agent

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/files"
)

// The files in the directory of a binding, besides its log.
const (
	unitFile     = "unit.json"     // a Stay unit, to start it offline
	outcomeFile  = "outcome.json"  // how the binding ended, so that a restart of the agent does not run it again
	runFile      = "run.json"      // see runRecord
	preparedFile = "prepared.json" // the version of a Stay unit for which Runner.Prepare has succeeded
)

// savedUnits returns the Stay units that an earlier run of the agent had, and the units that have outlived it.
func (s *supervisor) savedUnits() (units []kind.Instance) {
	entries, _ := os.ReadDir(s.root) // it need not exist
	for _, e := range entries {
		unit := s.kind.New()
		found := s.load(filepath.Join(s.root, e.Name(), unitFile), unit)
		// A copy in another version of the kind would be misread.
		if found && unit.GetObjectKind().GroupVersionKind() == s.kind.GroupVersionKind() && s.bindingOf(unit) == e.Name() {
			units = append(units, unit)
		} else if r := s.loadRecord(e.Name()); r != nil && r.Outcome == nil {
			if unit := s.recordedUnit(r); unit != nil {
				units = append(units, unit)
			}
		}
	}
	return units
}

func (s *supervisor) load(path string, into any) bool {
	data, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(data, into)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.agent.cfg.Logger.Warn("cannot read a unit's local state; using the control plane's", zap.String("file", path), zap.Error(err))
	}
	return err == nil
}

func (w *worker) save(name string, value any) {
	if err := w.trySave(name, value); err != nil {
		w.log.Warn("cannot save the unit's local state, which a restart of the agent needs", zap.Error(err))
	}
}

func (w *worker) trySave(name string, value any) error {
	data, err := json.Marshal(value)
	if err == nil {
		err = files.MkdirAll(w.dir, 0o700)
	}
	if err == nil {
		err = w.agent.disk.write(func() error { return files.ReplacePath(filepath.Join(w.dir, name), data, 0o600) })
	}
	return err
}

func (w *worker) workDir() string { return filepath.Join(w.dir, "work") }
