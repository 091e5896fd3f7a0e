package explore

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
)

// object is an API object or an entry of the external state.
type object struct {
	id
	uid     string
	apiKind *kind.Kind    // nil for the external state
	api     kind.Instance // likewise
	value   any           // of the external state
}

func (o *object) terminating() bool { return o.api != nil && o.api.GetDeletionTimestamp() != nil }

// snapshot is the complete state at a point of rest.
type snapshot struct {
	objects []*object
	nodes   []*corev1.Node  // of a derived scenario with several, whether or not they have been written
	kinds   map[string]bool // that were listed
	failing map[string]error
}

// snapshot lists all kinds that have been written: the process may first write one in a later step, or in another run.
func (r *Run) snapshot() *snapshot {
	r.readExternals()
	r.mu.Lock()
	s := &snapshot{objects: slices.Collect(maps.Values(r.outside)), kinds: map[string]bool{}, failing: maps.Clone(r.failing)}
	for _, e := range r.externals {
		s.kinds[e.name] = true
	}
	kinds := maps.Clone(r.kinds)
	r.mu.Unlock()
	c := r.clientFor(authn.System(intruder))
	if r.samples != nil {
		if nodes, err := client.For(c, kind.Node).List(r.ctx); err == nil {
			s.nodes = nodes.Items
		}
	}
	for _, k := range kinds {
		resp, err := c.Do(r.ctx, &client.Request{Verb: client.List, Kind: k})
		if err != nil {
			continue // its CRD has been deleted
		}
		s.kinds[k.Name] = true
		for _, obj := range resp.Items {
			s.objects = append(s.objects, &object{id: id{k.Name, obj.GetNamespace(), obj.GetName()}, uid: string(obj.GetUID()), apiKind: k, api: obj})
		}
	}
	slices.SortFunc(s.objects, func(a, b *object) int {
		return cmp.Or(strings.Compare(a.kind, b.kind), strings.Compare(a.namespace, b.namespace), strings.Compare(a.name, b.name))
	})
	return s
}

// writes returns all writes so far. The caller holds mu, or the run has ended; the same goes for the functions below.
func (r *Run) writes() []*write {
	var out []*write
	for _, s := range r.steps {
		out = append(out, s.writes...)
	}
	return out
}

// subjects returns the names of the objects that are judged: those that the test or the process has written, in this run
// or without faults. The others, such as the pods of a Deployment, follow from them.
func (r *Run) subjects() map[string]bool {
	out, seen := maps.Clone(r.ref.subjects), map[id]bool{}
	for _, w := range r.writes() {
		if w.actor != byCluster && !seen[w.id] {
			seen[w.id], out[r.nameOf(w.id)] = true, true
		}
	}
	maps.DeleteFunc(out, func(name string, _ bool) bool { return r.ignored(name, "") || r.ref.unstable[name] })
	return out
}

// state is a snapshot in the form in which runs are compared, by the names of nameOf.
type state map[string]*group

// group holds the objects that have one name, or one prefix of generated names.
type group struct {
	kind    string
	creator actor
	final   bool // it is a task that has ended
	count   int
	fields  map[string]string
}

// count returns the number of objects of a kind.
func (s state) count(kind string) (n int) {
	for _, g := range s {
		if g.kind == kind {
			n += g.count
		}
	}
	return n
}

// values returns the number of groups of a kind that have a field.
func (s state) values(kind, path string) (n int) {
	for _, g := range s {
		if g.kind == kind && g.fields[path] != "" {
			n++
		}
	}
	return n
}

// state returns the state of the given objects of a snapshot.
func (r *Run) state(s *snapshot, subjects map[string]bool) state {
	out, all := state{}, map[string]fields{}
	names, allocated := r.replacer(s), r.allocations(s)
	finished := r.finishedTasks(s)
	rename := func(text string) string { return allocated.replace(names.Replace(text)) }
	for _, o := range s.objects {
		name := r.nameOf(o.id)
		if !subjects[name] {
			continue
		}
		if out[name] == nil {
			out[name], all[name] = &group{kind: o.kind, creator: r.creator(o.uid), final: finished[o.uid]}, fields{}
		}
		out[name].count++
		all[name].add("", r.valueOf(o), rename)
	}
	// A value that varies, such as a password, is replaced with the first place that has it, so that copies must still agree.
	places, drops := map[string]string{}, r.ref.dropper()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		g, f := out[name], all[name]
		maps.DeleteFunc(f, func(path string, _ []string) bool { return drops(g.kind, path) || r.ignored(name, path) })
		for _, path := range slices.Sorted(maps.Keys(f)) {
			if !r.ref.varies[field{g.kind, path}] {
				continue
			}
			for i, value := range f[path] {
				const distinctive = 8 // characters
				if f[path][i] = cmp.Or(places[value], anyValue); places[value] == "" && len(value) >= distinctive {
					places[value] = "<the same as " + strings.TrimSpace(name+" "+path) + ">"
				}
			}
		}
		g.fields = f.text()
	}
	return out
}
