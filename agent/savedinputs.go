package agent

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"go.uber.org/zap"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson/internal/files"
)

// What a Stay unit has read is in the directory of its binding, until the unit must no longer start. Each file has a savedInput.
const (
	agentFile  = "agent.json"
	secretsDir = "secrets"
)

// savedInput is an object, or the fact that it does not exist, for which a unit that starts offline must not wait either.
type savedInput struct {
	APIVersion string          `json:"apiVersion"`
	Namespace  string          `json:"namespace,omitempty"`
	Name       string          `json:"name"`
	Object     json.RawMessage `json:"object,omitempty"`
}

// saves reports whether the worker keeps an object on the disk.
func (w *worker) saves(key inputKey) bool {
	return w.stays() && (w.offlineSecrets || !key.isSecret())
}

func (w *worker) inputPath(key inputKey) string {
	if !key.isSecret() {
		return filepath.Join(w.dir, agentFile)
	}
	return filepath.Join(w.dir, secretsDir, fmt.Sprintf("%x.json", sha256.Sum256([]byte(key.name)))) // a name can be too long for a file
}

// save brings the disk up to date, if the worker keeps the object there.
func (sub *subscription) save(value *inputValue) {
	w, key := sub.worker, sub.source.key
	if !w.saves(key) {
		return
	}
	w.withSaved(func(s *savedUnit) {
		if s.forgotten || key.same(sub.saved, value) {
			return
		}
		sub.saved = nil
		if err := w.writeInput(key, value); err != nil {
			w.log.Warn("cannot save an object that the unit needs to start offline", zap.String("name", key.name), zap.Error(err))
			return
		}
		sub.saved = value
	})
}

func (w *worker) writeInput(key inputKey, value *inputValue) (err error) {
	path := w.inputPath(key)
	saved := savedInput{APIVersion: key.kind.APIVersion(), Namespace: key.namespace, Name: key.name}
	if value.err == nil {
		saved.Object, err = json.Marshal(value.object)
	} else {
		err = files.RemoveAll(path) // which also works on a full disk
	}
	if err != nil || value.err != nil && !apierrors.IsNotFound(value.err) {
		return err
	}
	data, err := json.Marshal(saved)
	if err != nil {
		return err
	}
	return w.agent.disk.write(func() error {
		if err := files.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return err
		}
		return files.ReplacePath(path, data, 0o600)
	})
}

// resumeInputs subscribes to what an earlier run of the agent has saved, so that it stays current even if the unit does not read it again.
// Only the first call has an effect.
func (w *worker) resumeInputs() {
	w.inputs.resumed.Do(func() {
		values, i := w.loadInputs(), w.agent.inputs
		i.mu.Lock()
		defer i.mu.Unlock()
		for key, value := range values {
			if !w.inputs.released {
				sub := i.subscribe(w, key)
				sub.value, sub.saved = value, value
				sub.source.request()
			}
		}
	})
}

// loadInputs returns the saved objects, and removes every other file, such as that of an interrupted write.
func (w *worker) loadInputs() map[inputKey]*inputValue {
	if w.policy.OnLost != Stay {
		return nil
	}
	paths := []string{w.inputPath(w.agentKey())}
	entries, _ := os.ReadDir(filepath.Join(w.dir, secretsDir)) // it need not exist
	for _, e := range entries {
		paths = append(paths, filepath.Join(w.dir, secretsDir, e.Name()))
	}
	values := map[inputKey]*inputValue{}
	for _, path := range paths {
		if key, value := w.loadInput(path); value != nil {
			values[key] = value
		} else {
			w.remove(path)
		}
	}
	return values
}

// loadInput returns a nil value unless the file has an object that this worker would have saved there.
func (w *worker) loadInput(path string) (inputKey, *inputValue) {
	var saved savedInput
	if !w.load(path, &saved) {
		return inputKey{}, nil
	}
	key := w.agentKey()
	if saved.Namespace != "" {
		key = w.secretKey(saved.Name)
	}
	matches := saved.APIVersion == key.kind.APIVersion() && saved.Namespace == key.namespace && saved.Name == key.name
	if !matches || !w.saves(key) || path != w.inputPath(key) {
		return key, nil
	}
	if saved.Object == nil {
		return key, &inputValue{err: key.notFound()}
	}
	obj := key.kind.New()
	if err := json.Unmarshal(saved.Object, obj); err != nil {
		w.log.Warn("cannot read a saved object; using the control plane's", zap.String("file", path), zap.Error(err))
		return key, nil
	}
	return key, &inputValue{object: obj}
}

// removeSavedInputs is part of forgetUnit, after which nothing is saved.
func (w *worker) removeSavedInputs() {
	w.remove(filepath.Join(w.dir, secretsDir))
	w.remove(filepath.Join(w.dir, agentFile))
	w.remove(filepath.Join(w.dir, peersFile))
}

// removeDisallowedSecrets removes the saved Secrets of each kind that no longer has a runner with OfflineSecrets.
func (i *inputs) removeDisallowedSecrets() {
	root := filepath.Join(i.agent.cfg.DataDir, "units")
	kinds, _ := os.ReadDir(root) // it need not exist
	for _, k := range kinds {
		if s := i.agent.supervisorOf(k.Name()); s != nil && s.offlineSecrets {
			continue
		}
		bindings, _ := os.ReadDir(filepath.Join(root, k.Name())) // likewise
		for _, binding := range bindings {
			if err := files.RemoveAll(filepath.Join(root, k.Name(), binding.Name(), secretsDir)); err != nil {
				i.agent.cfg.Logger.Warn("cannot remove a unit's saved Secrets", zap.Error(err))
			}
		}
	}
}
