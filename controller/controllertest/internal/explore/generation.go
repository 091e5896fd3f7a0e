package explore

import (
	"slices"
	"strconv"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest/internal/vary"
)

// rawStatus is like Run.statusOf, but keeps observedGeneration as it is.
func rawStatus(k *kind.Kind, obj kind.Instance) status {
	tree, _ := k.EncodeMap(obj) // it has been stored, so it can be encoded
	s, _ := tree["status"].(map[string]any)
	return s
}

// observedGeneration returns the field in which an object's status has the observed generation, and its value. Both may be empty.
func (r *Run) observedGeneration(k *kind.Kind, obj kind.Instance) (path, value string) {
	s := rawStatus(k, obj)
	current := strconv.FormatInt(obj.GetGeneration(), 10)
	isSet := func(text string) bool {
		n, _ := strconv.Atoi(text) // some controllers keep a hash there
		return n > 0
	}
	if text := s.text("observedGeneration"); isSet(text) {
		path, value = "status.observedGeneration", text
	}
	if c := s.ready(); isSet(c.generation) && (value == "" || value == current) {
		path, value = "status.conditions["+c.typ+"].observedGeneration", c.generation
	}
	return path, value
}

// outdatedGenerations finds the objects of a finished run whose observedGeneration is not their generation at rest, although the process
// writes their status and reports no trouble.
func (r *Run) outdatedGenerations() []problem {
	var out []problem
	reported := map[string]bool{} // by UID
	for i, s := range r.steps {
		for _, w := range s.writes {
			reported[w.uid] = reported[w.uid] || (w.actor == byProcess && w.subresource == "status" && !w.kind.Protobuf())
		}
		for _, o := range s.rest.objects {
			isExempt := !reported[o.uid] || o.terminating() || len(s.rest.failing) > 0
			if isExempt || r.statusOf(o.apiKind, o.api).isTroubled() || r.isPaused(o) {
				continue
			}
			path, value := r.observedGeneration(o.apiKind, o.api)
			own := rawStatus(o.apiKind, o.api).text("observedGeneration")
			if (own == "" || own == "0") && r.schemaHas(o.apiKind, "status.observedGeneration") {
				path, value = "status.observedGeneration", "unset"
			}
			generation := o.api.GetGeneration()
			if path != "" && value != strconv.FormatInt(generation, 10) && !r.ignored(r.nameOf(o.id), path) {
				const text = "after step %d, %s is %s, but metadata.generation is %d"
				out = append(out, found(checkGeneration, r.nameOf(o.id), text, i, path, value, generation))
			}
		}
	}
	return out
}

// isPaused reports whether an object asks its controller to leave it alone, or has finished its work.
func (r *Run) isPaused(o *object) bool {
	for path, value := range r.plainFields(o) {
		requestsPause := !within(path, "status") && value != "false" && pauseWords.MatchString(words(path))
		if requestsPause || value == "Unmanaged" {
			return true
		}
	}
	return r.statusOf(o.apiKind, o.api).isFinal()
}

// schemaOf returns the schema of a kind, which is parsed once for all runs.
func (r *Run) schemaOf(k *kind.Kind) (*vary.Schema, error) {
	if schema, ok := r.shared.Load(k.GroupVersionKind()); ok {
		return schema.(*vary.Schema), nil
	}
	schema, err := vary.SchemaOf(k)
	if err == nil {
		r.shared.Store(k.GroupVersionKind(), schema)
	}
	return schema, err
}

// schemaHas reports whether a schema declares a field, rather than allowing any.
func (r *Run) schemaHas(k *kind.Kind, path string) bool {
	schema, err := r.schemaOf(k)
	return err == nil && schema.Has(path) && !schema.Has(path+"Undeclared")
}

// prematureGeneration finds an object that claimed in step i to be ready at its new generation, before the process had changed any of its
// children. The claim must have lasted through an outage, or be one that the run without faults does not make. The caller holds mu.
func (r *Run) prematureGeneration(i int) []problem {
	if !r.hasFired(outage, overtake) || len(r.fired) > 1 {
		return nil
	}
	claim, child := r.earlyClaim(i)
	if claim == nil {
		return nil
	}
	if usual, _ := r.ref.base.earlyClaim(i); (usual != nil || r.hasFired(outage)) && child.at.Sub(claim.at) < outageTime/2 {
		return nil
	}
	const text = "was reported as ready with observedGeneration %d before that generation was applied by %s"
	return []problem{found(checkGeneration, r.nameOf(claim.id), text, claim.new.GetGeneration(), r.describe(child))}
}

// earlyClaim returns the first write of a child in step i, if it follows a status that calls its owner's new generation ready.
func (r *Run) earlyClaim(i int) (claim, child *write) {
	edited := map[string]bool{}
	for _, w := range r.steps[i].writes {
		switch {
		case w.actor == byTest:
			edited[w.uid] = true
		case w.actor != byProcess || w.new == nil:
		case w.subresource == "status" && edited[w.uid]:
			s := r.statusOf(w.kind, w.new)
			_, observed := r.observedGeneration(w.kind, w.new)
			busy := slices.ContainsFunc(s.conditions(), func(c condition) bool {
				return c.status == "True" && progressWords.MatchString(c.typ)
			})
			done := s.ready().typ == "Ready" && s.ready().status == "True" && !busy && !s.isTroubled()
			if !done || observed != strconv.FormatInt(w.new.GetGeneration(), 10) {
				claim = nil
			} else if claim == nil {
				claim = w
			}
		case claim != nil && ownerOf(w.new) == claim.uid:
			return claim, w
		case ownerOf(w.new) != "":
			return nil, nil
		}
	}
	return nil, nil
}
