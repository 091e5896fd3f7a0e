package explore

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/internal/rungroup"
)

type external struct {
	name  string
	state func() any
}

type invariant struct {
	name  string
	check func() error
}

// External adds state outside the API server to the state that is judged.
func (r *Run) External(name string, state func() any) {
	r.mu.Lock()
	r.externals = append(r.externals, external{strings.ReplaceAll(name, " ", "-"), state})
	r.mu.Unlock()
}

// Invariant adds a condition that must hold after every write and call.
func (r *Run) Invariant(name string, check func() error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.invariants = append(r.invariants, invariant{name, check})
}

// checkInvariants reads the external state and checks the invariants, if anything has been written. They are suspended
// while the controller repairs what a fault has tampered with, and once another client takes part.
func (r *Run) checkInvariants() {
	r.mu.Lock()
	due, invariants := r.unchecked && !rungroup.IsClosed(r.ended), r.invariants
	if r.unchecked = false; r.tampered || r.hasFired(foreignLabel, foreignFinalizer) || r.runsPrevious() {
		invariants = nil
	}
	r.mu.Unlock()
	if !due {
		return
	}
	r.readExternals()
	if len(invariants) == 0 {
		return
	}
	r.asTest(func() {
		for _, inv := range invariants {
			if err := inv.check(); err != nil {
				r.mu.Lock()
				r.fail(problem{check: checkInvariant, object: inv.name, text: err.Error()})
				r.mu.Unlock()
				return
			}
		}
	})
}

// readExternals records the changes of the external state as writes, and returns the state as text.
func (r *Run) readExternals() string {
	r.mu.Lock()
	externals := r.externals
	r.mu.Unlock()
	if len(externals) == 0 {
		return ""
	}
	var text strings.Builder
	now := map[id]*object{}
	r.asTest(func() {
		for _, e := range externals {
			state := e.state()
			data, err := json.Marshal(state)
			if err != nil {
				r.mu.Lock()
				r.fail(misuse(fmt.Sprintf("the external state %q cannot be encoded as JSON: %v", e.name, err)))
				r.mu.Unlock()
				return
			}
			text.Write(data)
			for name, value := range entries(state, data) {
				now[id{kind: e.name, name: name}] = &object{id: id{kind: e.name, name: name}, value: value}
			}
		}
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	s, i := r.now()
	who := byProcess
	if (r.acting && time.Now().Equal(s.began)) || r.outside == nil {
		who = byTest
	}
	change := func(verb client.Verb, o *object) {
		s.add(&write{id: o.id, at: time.Now(), revision: r.revision, actor: who, verb: verb, uid: o.uid})
		r.changes++
	}
	for _, key := range slices.SortedFunc(maps.Keys(now), func(a, b id) int { return strings.Compare(a.kind+a.name, b.kind+b.name) }) {
		o, old := now[key], r.outside[key]
		if old == nil {
			o.uid = fmt.Sprint("external ", len(r.births))
			r.births[o.uid] = &birth{key, who, i, time.Now(), ""}
			change(client.Create, o)
		} else if o.uid = old.uid; !reflect.DeepEqual(o.value, old.value) && !maps.Equal(r.plainFields(o), r.plainFields(old)) {
			change(client.Update, o)
		}
	}
	for key, old := range r.outside {
		if now[key] == nil {
			change(client.Delete, old)
		}
	}
	r.outside = now
	return text.String()
}

// entries splits an external state into objects by name: the entries of a map, the items of a slice, or else the whole.
func entries(state any, data []byte) map[string]any {
	value := decode(data)
	out := map[string]any{}
	switch v := value.(type) {
	case nil:
	case []any:
		for _, item := range v {
			name := itemName(item)
			for out[name] != nil {
				name += duplicateMark
			}
			out[name] = item
		}
	default:
		if m, ok := v.(map[string]any); ok && reflect.Indirect(reflect.ValueOf(state)).Kind() == reflect.Map {
			return m
		}
		out[""] = v
	}
	return out
}

// duplicateMark is appended to the name of a slice item to distinguish it from others with the same name.
const duplicateMark = "\x00"

func itemName(item any) string {
	fields, ok := item.(map[string]any)
	if !ok {
		return fmt.Sprint(item)
	}
	for _, key := range []string{"id", "ID", "Id", "name", "Name"} {
		if value, ok := fields[key]; ok {
			return fmt.Sprint(value)
		}
	}
	return "*"
}

// decode reads JSON that was just encoded, and keeps numbers exact.
func decode(data []byte) (value any) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	if err := d.Decode(&value); err != nil {
		return err.Error()
	}
	return value
}

// encode returns the JSON of a value that is known to have one.
func encode(value any) string {
	data, err := json.Marshal(value)
	if err != nil {
		return err.Error()
	}
	return string(data)
}
