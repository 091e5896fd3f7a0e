package controllertest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/admission"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// Transcript records API writes in order of virtual time. Each entry has the user, the verb, the object and the fields
// that changed. In a testing/synctest bubble a test produces the same transcript on every run, so the transcript can be
// compared with a golden file:
//
//	transcript := controllertest.NewTranscript()
//	cp := controllertest.New(t, controllertest.Admission(transcript.Plugin()))
//	...
//	transcript.Compare(t, "testdata/rollout.txt", *update) // update is a flag defined by the test
//
// Writes at the same instant of virtual time are concurrent, so their order and number vary between runs. The
// transcript therefore shows the net change at each instant, with owners before their dependents. The random suffix of
// a generated name is replaced by an asterisk, and identical lines are merged into one line with a count. Events and
// Leases are omitted. If the controllers decide by generated names or UIDs, add the plugin of [Seeded] too.
type Transcript struct {
	mu       sync.Mutex
	began    time.Time
	writes   []write
	prefixes map[string]bool // of generated names, with kind and namespace
}

type write struct {
	at         time.Duration
	revision   int64
	who, verb  string
	kind       *kind.Kind
	sub        string
	namespace  string
	name       string // with an asterisk for a generated suffix
	id         string // identifies the object across writes
	old, after kind.Instance
	owner      string // the kind and name of the object's controller, or empty
}

func (w *write) key() string { return strings.TrimPrefix(w.namespace+"/"+w.name, "/") }

// rank sorts the writes to one object into their usual order.
func (w *write) rank() int {
	switch {
	case w.verb == string(client.Delete):
		return 4
	case w.sub == "status":
		return 3
	case w.verb == string(client.Update):
		return 2
	case w.sub != "":
		return 1
	}
	return 0
}

// NewTranscript returns an empty transcript.
func NewTranscript() *Transcript { return &Transcript{prefixes: map[string]bool{}} }

// Clear discards the writes recorded so far. Use it to omit cluster startup, which is not part of the test and involves
// names that vary between runs. Times are then measured from the next write.
func (t *Transcript) Clear() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.writes, t.began = nil, time.Time{}
}

// Plugin returns the admission plugin that records writes. Pass it to [Admission] or add it to
// keelson.Config.Admission.
func (t *Transcript) Plugin() admission.Plugin {
	return admission.Plugin{Name: "transcript", Validate: func(_ context.Context, r *admission.Request) error {
		isWrite := !r.DryRun && r.Verb != admission.Connect && r.User.Name != setupUser().Name
		if isWrite && r.Kind.Name != "Event" && r.Kind.Name != "Lease" {
			t.add(r)
		}
		return nil
	}}
}

func (t *Transcript) add(r *admission.Request) {
	w := write{who: r.User.Name, verb: string(r.Verb), kind: r.Kind, sub: r.Subresource, namespace: r.Namespace, name: r.Name}
	w.id = r.Kind.Plural + " " + r.Namespace + "/" + r.Name
	t.mu.Lock()
	defer t.mu.Unlock()
	if r.Subresource == "" || r.Subresource == "status" {
		obj := cmp.Or(r.Old, r.Object)
		w.id, w.old, w.name = r.Kind.Plural+" "+string(obj.GetUID()), r.Old, cmp.Or(r.Name, obj.GetName())
		if r.Object != nil {
			w.after = r.Kind.Copy(r.Object) // the server keeps using the original
		}
		if prefix := obj.GetGenerateName(); prefix != "" {
			t.prefixes[r.Kind.Plural+" "+r.Namespace+"/"+prefix] = true
			if w.name == "" {
				w.name = prefix + "*"
			}
		}
		if o := metav1.GetControllerOf(obj); o != nil {
			w.owner = o.Kind + " " + r.Namespace + "/" + o.Name
		}
	}
	const random = 5 // characters at the end of a generated name
	if n := len(w.name) - random; n > 0 && t.prefixes[r.Kind.Plural+" "+r.Namespace+"/"+w.name[:n]] {
		w.name = w.name[:n] + "*"
	}
	r.OnWritten(func(revision int64) {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.began.IsZero() {
			t.began = time.Now()
		}
		w.at, w.revision = time.Since(t.began), revision
		t.writes = append(t.writes, w)
	})
}

// line is one line of the transcript for an instant.
type line struct {
	path    string // owners first
	rank    int
	text    string
	objects map[string]bool
}

// String returns the transcript as text.
func (t *Transcript) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	slices.SortStableFunc(t.writes, func(a, b write) int { return cmp.Compare(a.revision, b.revision) })
	var out strings.Builder
	paths := map[string]string{}
	for i := 0; i < len(t.writes); {
		end := i
		for end < len(t.writes) && t.writes[end].at == t.writes[i].at {
			end++
		}
		lines := moment(t.writes[i:end], paths)
		if len(lines) > 0 {
			fmt.Fprintf(&out, "%v\n", t.writes[i].at)
		}
		for _, l := range lines {
			out.WriteString("  " + l.text)
			if n := len(l.objects); n > 1 {
				fmt.Fprintf(&out, " (%d)", n)
			}
			out.WriteByte('\n')
		}
		i = end
	}
	return out.String()
}

// moment returns the net change of the writes at one instant. paths maps each object to the path of its owners and itself.
func moment(writes []write, paths map[string]string) []*line {
	type change struct{ who, verb, sub, id string }
	fields := map[change]map[string]bool{}
	first := map[change]*write{}
	before, after := map[string]kind.Instance{}, map[string]kind.Instance{}
	for i := range writes {
		w := &writes[i]
		c := change{w.who, w.verb, w.sub, w.id}
		if first[c] == nil {
			first[c], fields[c] = w, map[string]bool{}
		}
		if before[w.id] == nil {
			before[w.id] = cmp.Or(w.old, w.after)
		}
		if w.after != nil { // otherwise the object was deleted
			after[w.id] = w.after
		}
		for _, field := range differ(w.kind, w.old, w.after) {
			fields[c][field] = true
		}
		if w.sub == "" {
			path := w.kind.Name + " " + w.key()
			if w.owner != "" {
				path = cmp.Or(paths[w.owner], w.owner) + " > " + path
			}
			paths[w.kind.Name+" "+w.key()] = path
		}
	}
	lines := map[string]*line{}
	for c, w := range first {
		text := strings.Join([]string{w.who, w.verb, strings.TrimSuffix(w.kind.Plural+"/"+w.sub, "/"), w.key()}, " ")
		if w.verb == string(client.Update) {
			net := slices.DeleteFunc(differ(w.kind, before[w.id], after[w.id]), func(field string) bool { return !fields[c][field] })
			if len(net) == 0 {
				continue
			}
			text += ": " + strings.Join(net, " ")
		}
		if lines[text] == nil {
			name := w.kind.Name + " " + w.key()
			lines[text] = &line{path: cmp.Or(paths[name], name), rank: w.rank(), text: text, objects: map[string]bool{}}
		}
		lines[text].objects[w.id] = true
	}
	return slices.SortedFunc(maps.Values(lines), func(a, b *line) int {
		return cmp.Or(cmp.Compare(a.path, b.path), cmp.Compare(a.rank, b.rank), cmp.Compare(a.text, b.text))
	})
}

// differ returns the fields in which two states of an object differ, two levels deep: status.phase, status.conditions[Ready].
func differ(k *kind.Kind, old, now kind.Instance) []string {
	if old == nil || now == nil || old == now {
		return nil
	}
	a, b := fieldsOf(k, old), fieldsOf(k, now)
	var out []string
	for path := range a {
		if !reflect.DeepEqual(a[path], b[path]) {
			out = append(out, path)
		}
	}
	for path := range b {
		if _, had := a[path]; !had {
			out = append(out, path)
		}
	}
	slices.Sort(out)
	return out
}

// fieldsOf returns an object's fields, except those that every write changes.
func fieldsOf(k *kind.Kind, obj kind.Instance) map[string]any {
	data, err := k.EncodeJSON(k.Copy(obj))
	var top map[string]any
	if err == nil {
		err = json.Unmarshal(data, &top)
	}
	if err != nil {
		return map[string]any{"": err.Error()}
	}
	out := map[string]any{}
	for name, value := range top {
		fields, ok := value.(map[string]any)
		if !ok {
			out[name] = value
			continue
		}
		for field, value := range fields {
			path := name + "." + field
			items, _ := value.([]any)
			keyed := len(items) > 0
			for _, item := range items {
				keyed = keyed && keyOf(item) != ""
			}
			if !keyed {
				out[path] = value
			}
			for _, item := range items {
				if condition, ok := item.(map[string]any); ok {
					delete(condition, "lastHeartbeatTime") // a node updates it every few minutes, even if nothing has changed
				}
				if keyed {
					out[path+"["+keyOf(item)+"]"] = item
				}
			}
		}
	}
	for _, always := range []string{"managedFields", "resourceVersion", "generation", "uid", "creationTimestamp"} {
		delete(out, "metadata."+always)
	}
	return out
}

// keyOf returns the key that identifies a list item, if it has one.
func keyOf(item any) string {
	fields, _ := item.(map[string]any)
	for _, name := range []string{"type", "name"} {
		if key, ok := fields[name].(string); ok {
			return key
		}
	}
	return ""
}

// Compare fails the test if the transcript differs from the contents of file. If rewrite is true, it writes the
// transcript to file instead.
func (t *Transcript) Compare(tb testing.TB, file string, rewrite bool) {
	tb.Helper()
	got := t.String()
	if rewrite {
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			tb.Fatalf("controllertest: %v", err)
		}
		if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
			tb.Fatalf("controllertest: %v", err)
		}
		return
	}
	want, err := os.ReadFile(file)
	if err != nil {
		tb.Fatalf("controllertest: no transcript to compare with; have the test write it first: %v", err)
	}
	if got == string(want) {
		return
	}
	// Git may check the file out with the line endings of Windows.
	have, expected := strings.Split(got, "\n"), strings.Split(strings.ReplaceAll(string(want), "\r\n", "\n"), "\n")
	for i := range max(len(have), len(expected)) {
		a, b := at(have, i), at(expected, i)
		if a != b {
			tb.Fatalf("controllertest: the transcript is another one from line %d of %s on:\n  it has %s\n  now    %s", i+1, file, b, a)
		}
	}
}

func at(lines []string, i int) string {
	if i < len(lines) {
		return lines[i]
	}
	return "(nothing)"
}
