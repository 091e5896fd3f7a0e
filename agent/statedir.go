package agent

import (
	"cmp"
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
	workDir      = "work"          // Task.Dir
	unitFile     = "unit.json"     // a Stay unit, to start it offline
	outcomeFile  = "outcome.json"  // how the binding ended, so that a restart of the agent does not run it again
	runFile      = "run.json"      // see runRecord
	preparedFile = "prepared.json" // the version of a Stay unit for which Runner.Prepare has succeeded
	leasesFile   = "leases.json"   // see cacheLeases
)

// stateDir is a directory of JSON files, which need not exist. It implements inputs.Dir.
type stateDir struct {
	path string
	disk *disk
	log  *zap.Logger
}

func (d stateDir) join(name string) string  { return filepath.Join(d.path, name) }
func (d stateDir) sub(name string) stateDir { return stateDir{d.join(name), d.disk, d.log} }

func (d stateDir) has(name string) bool {
	_, err := os.Stat(d.join(name))
	return err == nil
}

func (d stateDir) List(name string) (names []string) {
	entries, _ := os.ReadDir(d.join(name)) // it need not exist
	for _, e := range entries {
		names = append(names, filepath.Join(name, e.Name()))
	}
	return names
}

func (d stateDir) Load(name string, into any) bool {
	data, err := os.ReadFile(d.join(name))
	if err == nil {
		err = json.Unmarshal(data, into)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.log.Warn("cannot read a unit's local state; using the control plane's", zap.String("file", d.join(name)), zap.Error(err))
	}
	return err == nil
}

// loadUnit returns the unit in a file, or nil. A copy in another version of the kind would be misread.
func (d stateDir) loadUnit(name string, k *kind.Kind) kind.Instance {
	if unit := k.New(); d.Load(name, unit) && unit.GetObjectKind().GroupVersionKind() == k.GroupVersionKind() {
		return unit
	}
	return nil
}

func (d stateDir) Save(name string, value any) error { return d.write(name, value, files.ReplacePath) }

// mark is Save for a file of which only the existence must survive a power cut.
func (d stateDir) mark(name string, value any) error { return d.write(name, value, files.MarkPath) }

func (d stateDir) write(name string, value any, put func(string, []byte, fs.FileMode) error) error {
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return d.disk.Write(func() error {
		return cmp.Or(files.MkdirAll(filepath.Dir(d.join(name)), 0o700), put(d.join(name), data, 0o600))
	})
}

func (d stateDir) saveOrWarn(name string, value any) { d.warnUnsaved(d.Save(name, value)) }

func (d stateDir) warnUnsaved(err error) {
	if err != nil {
		d.log.Warn("cannot save the unit's local state, which a restart of the agent needs", zap.Error(err))
	}
}

func (d stateDir) Remove(name string) { d.tryRemove(name) }

func (d stateDir) tryRemove(name string) (removed bool) {
	err := files.RemoveAll(d.join(name))
	if err != nil {
		d.log.Warn("cannot remove a unit's files", zap.Error(err))
	}
	return err == nil
}

// stamped returns a copy of an object with its API version and kind.
func stamped(k *kind.Kind, obj kind.Instance) kind.Instance {
	obj = k.Copy(obj)
	k.Stamp(obj)
	return obj
}
