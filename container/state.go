package container

import (
	"encoding/json"
	"os"
	"path/filepath"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/container/internal/sandbox"
	"github.com/keelson-dev/keelson/internal/files"
)

const stateFile = "state.json"

// state is what a later process needs to adopt a run. It is saved only for a container that outlives the agent.
type state struct {
	Address string            `json:"address,omitempty"` // empty in the machine's network
	Masks   [][]byte          `json:"masks,omitempty"`   // the values of Secrets that the container was started with
	Digests map[string]string `json:"digests,omitempty"` // of those values, by Secret.key

	Updates  map[string][][]byte `json:"updates,omitempty"` // the recent values of its files, by Secret.key
	Firewall *sandbox.Firewall   `json:"firewall,omitempty"`
}

func (r *run) saveState() error { return saveJSON(filepath.Join(r.dir, stateFile), r.state) }

func (r *run) loadState() *state {
	s := &state{}
	if err := loadJSON(filepath.Join(r.dir, stateFile), s); err != nil {
		r.Logger.Warn("cannot read the state of an adopted container", zap.String("unit", r.name), zap.Error(err))
	}
	return s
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
