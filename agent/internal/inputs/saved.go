package inputs

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"go.uber.org/zap"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// The objects that a Stay unit has read are kept in the directory of its binding, until the unit must no longer start. Each file holds a
// savedInput.
const (
	agentFile  = "agent.json"
	secretsDir = "secrets"
)

// Dir is the directory of a binding, whose files contain JSON. Names are relative to it.
type Dir interface {
	List(name string) []string
	Load(name string, into any) bool
	Save(name string, value any) error
	Remove(name string)
}

// savedInput is an object, or the fact that it does not exist, for which a unit that starts offline must not wait either.
type savedInput[T any] struct {
	APIVersion string `json:"apiVersion"`
	Namespace  string `json:"namespace,omitempty"`
	Name       string `json:"name"`
	Object     T      `json:"object,omitempty"`
}

func (r *Reader) stays() bool { return r.unit.Stays || r.kept.Load() }

// saves reports whether the Reader keeps an object on the disk.
func (r *Reader) saves(key inputKey) bool {
	return r.stays() && (r.unit.OfflineSecrets || !key.isSecret())
}

// withSaved calls use with exclusive access to the files, if the Reader keeps any.
func (r *Reader) withSaved(use func()) {
	r.saving <- struct{}{}
	defer func() { <-r.saving }()
	if r.stays() && !r.forgotten {
		use()
	}
}

func (k inputKey) file() string {
	if !k.isSecret() {
		return agentFile
	}
	return filepath.Join(secretsDir, fmt.Sprintf("%x.json", sha256.Sum256([]byte(k.name)))) // a name can be too long for a file
}

// save brings the disk up to date, if the Reader keeps the object there.
func (sub *subscription) save(value *inputValue) {
	r, key := sub.reader, sub.source.key
	if !r.saves(key) {
		return
	}
	r.withSaved(func() {
		if key.same(sub.saved, value) {
			return
		}
		sub.saved = value
		saved := savedInput[kind.Instance]{APIVersion: key.kind.APIVersion(), Namespace: key.namespace, Name: key.name}
		if value.err == nil {
			saved.Object = value.object
		} else {
			r.unit.Dir.Remove(key.file()) // this also works on a full disk
		}
		if client.IgnoreNotFound(value.err) != nil || !r.write(key.file(), saved) {
			sub.saved = nil
		}
	})
}

func (r *Reader) write(name string, value any) bool {
	err := r.unit.Dir.Save(name, value)
	if err != nil {
		r.unit.Log.Warn("cannot save an object that the unit needs to start offline", zap.String("file", name), zap.Error(err))
	}
	return err == nil
}

// Resume subscribes to what an earlier run of the agent has saved, so that it stays current even if the unit does not read it again.
// Only the first call has an effect.
func (r *Reader) Resume() {
	r.resumed.Do(func() {
		values := r.loadInputs()
		r.cache.mu.Lock()
		defer r.cache.mu.Unlock()
		for key, value := range values {
			if !r.released {
				sub := r.subscribe(key)
				sub.value, sub.saved = value, value
				sub.source.request()
			}
		}
	})
}

// loadInputs returns the saved objects, and removes every other file, such as that of an interrupted write.
func (r *Reader) loadInputs() map[inputKey]*inputValue {
	if !r.unit.Stays {
		return nil
	}
	values := map[inputKey]*inputValue{}
	for _, path := range append(r.unit.Dir.List(secretsDir), agentFile) {
		if key, value := r.loadInput(path); value != nil {
			values[key] = value
		} else {
			r.unit.Dir.Remove(path)
		}
	}
	return values
}

// loadInput returns a nil value unless the file has an object that this Reader would have saved there.
func (r *Reader) loadInput(path string) (inputKey, *inputValue) {
	var saved savedInput[json.RawMessage]
	if !r.unit.Dir.Load(path, &saved) {
		return inputKey{}, nil
	}
	key := r.cache.own
	if saved.Namespace != "" {
		key = r.secretKey(saved.Name)
	}
	matches := saved.APIVersion == key.kind.APIVersion() && saved.Namespace == key.namespace && saved.Name == key.name
	if !matches || !r.saves(key) || path != key.file() {
		return key, nil
	}
	if saved.Object == nil {
		return key, &inputValue{err: key.notFound()}
	}
	obj := key.kind.New()
	if err := json.Unmarshal(saved.Object, obj); err != nil {
		r.unit.Log.Warn("cannot read a saved object; using the control plane's", zap.String("file", path), zap.Error(err))
		return key, nil
	}
	return key, &inputValue{object: obj}
}

// Keep saves what the unit has read so far and reads later, for a unit whose policy has turned into Stay.
func (r *Reader) Keep() {
	r.kept.Store(true)
	r.cache.mu.Lock()
	subscriptions := slices.Collect(maps.Values(r.subscriptions))
	r.cache.mu.Unlock()
	current := func(sub *subscription) *inputValue {
		r.cache.mu.Lock()
		defer r.cache.mu.Unlock()
		return sub.value
	}
	for _, sub := range subscriptions {
		for saved, value := (*inputValue)(nil), current(sub); value != saved; saved, value = value, current(sub) { // its source also saves
			sub.save(value)
		}
	}
}

// Forget removes what is saved. Nothing is saved afterwards.
func (r *Reader) Forget() {
	r.saving <- struct{}{}
	defer func() { <-r.saving }()
	r.forgotten = true
	for _, name := range []string{secretsDir, agentFile, peersFile} {
		r.unit.Dir.Remove(name)
	}
}

// RemoveSecrets removes the saved Secrets from the directory of a binding.
func RemoveSecrets(dir Dir) { dir.Remove(secretsDir) }
