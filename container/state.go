package container

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/container/internal/sandbox"
	"github.com/keelson-dev/keelson/internal/files"
)

const stateFile = "state.json"

// state holds the information that a later process needs to adopt a run. It is saved only for a container that outlives the agent.
type state struct {
	Address string            `json:"address,omitempty"` // empty in the machine's network
	Masks   [][]byte          `json:"masks,omitempty"`   // the values of Secrets that the container was started with
	Digests map[string]string `json:"digests,omitempty"` // of those values, by Secret.key

	Updates  map[string][][]byte `json:"updates,omitempty"` // the recent values of its files, by Secret.key
	Firewall *sandbox.Firewall   `json:"firewall,omitempty"`
}

// savedState repeats the values of Updates at the end of Masks, since an earlier release reads only those after a rollback.
type savedState struct {
	state
	Repeated int `json:"repeated,omitempty"`
}

func (r *run) saveState() error {
	updates := slices.Concat(slices.Collect(maps.Values(r.state.Updates))...)
	s := savedState{state: *r.state, Repeated: len(updates)}
	s.Masks = slices.Concat(s.Masks, updates)
	return saveJSON(filepath.Join(r.dir, stateFile), s)
}

func (r *run) loadState() *state {
	s := &savedState{}
	if err := loadJSON(filepath.Join(r.dir, stateFile), s); err != nil {
		r.Logger.Warn("cannot read the state of an adopted container", zap.String("unit", r.name), zap.Error(err))
	}
	if s.Repeated > 0 && s.Repeated <= len(s.Masks) {
		s.Masks = s.Masks[:len(s.Masks)-s.Repeated]
	}
	return &s.state
}

func saveJSON(name string, value any) error {
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return files.ReplacePath(name, data, 0o600)
}

func loadJSON(name string, into any) error {
	data, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}
