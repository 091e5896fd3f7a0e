package main

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/compat/oracle"
)

// shared matches values that affect other objects once they are stored: default classes, and allocated IPs and ports.
var shared = regexp.MustCompile(`is-default-class|"globalDefault":true|10\.96\.|odePort":3\d{4}`)

// builder writes a sequence about one object of a built-in resource.
type builder struct {
	mutator
	resource *resource
	object   any    // the object as it would be if every write succeeded
	path     string // of the object
	steps    oracle.Sequence
}

func (c *catalog) newBuilder(r *rand.Rand, needs string) *builder {
	choices := slices.DeleteFunc(slices.Clone(c.resources), func(r *resource) bool { return !r.can(needs) })
	if len(choices) == 0 {
		choices = c.resources
	}
	weights := map[string]int{
		"pods": 14, "services": 6, "jobs": 5, "nodes": 3, "persistentvolumes": 3, "persistentvolumeclaims": 3, "statefulsets": 2, "deployments": 2,
		"resourceclaims": 3, "resourceslices": 2,
	}
	b := &builder{mutator: mutator{catalog: c, r: r, wild: 40, slot: r.IntN(86)}}
	b.resource = weighted(r, choices, func(r *resource) int { return max(1, weights[r.Name]) })
	b.object = b.sample()
	return b
}

// sample returns a valid object. It prefers small ones, which cost less.
func (b *builder) sample() any {
	group, other := pick(b.r, b.resource.samples...), pick(b.r, b.resource.samples...)
	if len(compact(other[0])) < len(compact(group[0])) {
		group = other
	}
	if chance(b.r, 40) {
		return pick(b.r, group...)
	}
	return group[0]
}

func nameOf(object any) string {
	name, _ := oracle.At(object, []any{"metadata", "name"}).(string)
	return name
}

// creates is the family of independent dry-run creates.
func (c *catalog) creates(r *rand.Rand) oracle.Sequence {
	b := c.newBuilder(r, "create")
	for range 3 {
		b.wild = pick(r, 20, 50, 80)
		object := b.sample()
		edits, _ := b.edits(b.resource.schema, object, "")
		step := oracle.Step{Method: http.MethodPost, Path: b.resource.collection(), Body: object, Edits: edits}
		b.write(b.encode(step), true)
	}
	return b.steps
}

// lifecycle is the family that creates an object, changes or deletes it, and reads the result.
func (c *catalog) lifecycle(r *rand.Rand) oracle.Sequence {
	b := c.newBuilder(r, "get")
	if !b.resource.can("get") {
		return c.creates(r)
	}
	b.create(true)
	for range pick(r, 1, 2, 2, 3, 3) {
		b.wild = pick(r, 10, 30, 60)
		switch n := r.IntN(100); {
		case n < 14:
			b.delete()
		case n < 55 && len(b.resource.subresources) > 0:
			b.subresource()
		default:
			b.change(b.resource, b.path, "")
		}
	}
	if chance(r, 6) {
		b.watch("fieldSelector=metadata.name%3D" + nameOf(b.object))
	} else {
		b.steps = append(b.steps, oracle.Step{Method: http.MethodGet, Path: b.path, Accept: b.accept("")})
	}
	b.cleanup()
	return b.steps
}

// metadata is the family that changes only metadata: in a create, in updates, and through the subresources that write the object.
func (c *catalog) metadata(r *rand.Rand) oracle.Sequence {
	b := c.newBuilder(r, "update")
	if !b.resource.can("update") {
		return c.creates(r)
	}
	edits, _ := b.edits(b.resource.schema, b.object, "metadata")
	b.write(oracle.Step{Method: http.MethodPost, Path: b.resource.collection(), Body: b.object, Edits: edits}, true)
	b.create(false)
	for range 2 {
		target, path := b.part()
		b.wild = 30
		b.change(target, path, "metadata")
	}
	b.cleanup()
	return b.steps
}

// create adds the step that stores the object.
func (b *builder) create(edited bool) {
	confined := b.resource.inert != nil
	if confined {
		b.object = b.resource.inert
	}
	for shared.MatchString(compact(b.object)) {
		b.object = b.sample()
	}
	step := oracle.Step{Method: http.MethodPost, Path: b.resource.collection(), Body: b.object, Required: true, Fixed: confined}
	b.path = step.Path + "/" + nameOf(b.object)
	if b.wild = 5; edited && !confined && chance(b.r, 45) {
		if edits, after := b.edits(b.resource.schema, b.object, ""); nameOf(after) == nameOf(b.object) && !b.affectsOthers(after) {
			step.Edits, b.object = edits, after
		}
	}
	if edited && chance(b.r, 12) {
		step.Edits = append(step.Edits, oracle.Edit{Path: "metadata.finalizers", Value: []any{"example.com/a"}})
		b.object = oracle.Apply(b.object, step.Edits[len(step.Edits)-1])
	}
	switch n := b.r.IntN(100); {
	case n < 15:
		step.Method, step.Path, step.Type = http.MethodPatch, b.path+"?fieldManager=a", applyPatch
	case n < 17:
		step.Method, step.Path = http.MethodPut, b.path
	default:
		step = b.encode(step)
	}
	b.steps = append(b.steps, step)
	// The server itself writes the status of these kinds.
	if condition := map[string]string{"apiservices": `"Available"`, "flowschemas": `"Dangling"`}[b.resource.Name]; condition != "" {
		b.steps = append(b.steps, oracle.Step{Method: http.MethodGet, Path: b.path, Until: condition})
	}
}

func (b *builder) affectsOthers(object any) bool {
	own := strings.NewReplacer(fmt.Sprint(`odePort":`, 30000+b.slot), "", fmt.Sprint("10.96.0.", 100+b.slot), "")
	return shared.MatchString(own.Replace(compact(object)))
}

// cleanup removes objects that use up a range or slow down other requests.
func (b *builder) cleanup() {
	if b.resource.inert == nil && b.resource.Name != "services" && !strings.HasSuffix(b.resource.Name, "rolebindings") {
		return
	}
	b.steps = append(b.steps, oracle.Step{Method: http.MethodDelete, Path: b.path, Cleanup: true})
	if text := compact(b.steps); strings.Contains(text, "inalizers") || strings.Contains(text, "rphan") || strings.Contains(text, "Foreground") {
		b.steps = append(b.steps, oracle.Step{Method: http.MethodPatch, Path: b.path, Type: mergePatch, Body: `{"metadata":{"finalizers":null}}`, Cleanup: true})
	}
}

// encode sometimes switches a step to protobuf, which typed clients use.
func (b *builder) encode(step oracle.Step) oracle.Step {
	if b.resource.Name != "apiservices" && chance(b.r, 12) {
		step.Type, step.Accept = protobuf, protobuf
	}
	return step
}

// accept returns a random Accept header for an object, or with suffix "List" for a list.
func (b *builder) accept(suffix string) string {
	switch n := b.r.IntN(100); {
	case n < 35:
		return "application/json;as=Table;v=v1;g=meta.k8s.io"
	case n < 40:
		return "application/json;as=PartialObjectMetadata" + suffix + ";v=v1;g=meta.k8s.io"
	case n < 45 && b.resource.Name != "apiservices":
		return protobuf
	}
	return ""
}

func withQuery(path string, parameters ...string) string {
	for _, p := range parameters {
		if strings.Contains(path, "?") {
			path += "&" + p
		} else {
			path += "?" + p
		}
	}
	return path
}

// write adds a step with random options and reports whether it is meant to change the stored object.
func (b *builder) write(step oracle.Step, dryRun bool) bool {
	if dryRun = dryRun || b.resource.inert != nil || chance(b.r, 8); dryRun {
		step.Path = withQuery(step.Path, "dryRun=All")
	}
	if chance(b.r, 12) {
		step.Path = withQuery(step.Path, "fieldValidation="+pick(b.r, "Strict", "Strict", "Warn", "Ignore"))
	}
	if step.Type != applyPatch && chance(b.r, 25) {
		step.Path = withQuery(step.Path, "fieldManager="+pick(b.r, "a", "b", "kubectl"))
	}
	if chance(b.r, 1) {
		step.Path = withQuery(step.Path, pick(b.r, "dryRun=x", "fieldValidation=x", "force=true", "force=x", "fieldManager=%01", "timeout=x", "pretty=true"))
	}
	b.steps = append(b.steps, step)
	return !dryRun
}

// change adds an update or a patch of the object through target, which is its resource or a subresource of the same kind.
func (b *builder) change(target *resource, path, focus string) {
	edits, after := b.edits(target.schema, b.object, focus)
	if chance(b.r, 4) {
		edits, after = nil, b.object
	}
	if focus == "" && oracle.At(b.object, []any{"metadata", "finalizers"}) != nil && chance(b.r, 25) {
		edits = []oracle.Edit{{Path: "metadata.finalizers", Remove: true}}
		after = oracle.Apply(b.object, edits...)
	}
	b.send(target, path, edits, after)
}

// send adds a write that makes the edits, in a random form.
func (b *builder) send(target *resource, path string, edits []oracle.Edit, after any) {
	step := oracle.Step{Method: http.MethodPatch, Path: path}
	switch n := b.r.IntN(100); {
	case n < 38 || !target.can("patch"):
		step.Method, step.Body, step.Edits = http.MethodPut, b.object, edits
		if chance(b.r, 80) {
			step.From = target.Kind
		}
		step = b.encode(step)
	case n < 54:
		step.Type, step.Body = mergePatch, b.mergeDiff(nil, b.object, after)
	case n < 70:
		step.Type, step.Body = strategicPatch, b.mergeDiff(target.schema, b.object, after)
	case n < 80:
		step.Type, step.Body = jsonPatch, b.operations(b.object, edits)
	default:
		step.Type, step.Body, step.Edits = applyPatch, b.object, edits
		if chance(b.r, 35) {
			step.Body = map[string]any{"apiVersion": target.apiVersion, "kind": target.Kind, "metadata": map[string]any{"name": nameOf(b.object)}}
		}
		step.Path = withQuery(path, "fieldManager="+pick(b.r, "a", "a", "b", "kubectl"))
		if chance(b.r, 60) {
			step.Path = withQuery(step.Path, "force=true")
		}
	}
	// Unusual edits mostly fail, so later steps do not build on them.
	if b.write(step, b.affectsOthers(after)) && b.wild < 50 && nameOf(after) == nameOf(b.object) {
		b.object = after
	}
}

func (b *builder) deleteOptions() any {
	options := any(map[string]any{"apiVersion": "v1", "kind": "DeleteOptions"})
	for range pick(b.r, 1, 1, 2) {
		options = oracle.Apply(options, pick(b.r,
			oracle.Edit{Path: "propagationPolicy", Value: pick(b.r, "Orphan", "Background", "Foreground", "Foreground", "", "x")},
			oracle.Edit{Path: "gracePeriodSeconds", Value: pick(b.r, 0, 0, 1, 10, 100, -1)},
			oracle.Edit{Path: "orphanDependents", Value: chance(b.r, 50)},
			oracle.Edit{Path: "preconditions.uid", Value: pick(b.r, "${uid}", "other", "")},
			oracle.Edit{Path: "preconditions.resourceVersion", Value: pick(b.r, "${rv}", "${firstRV}", "1", "")},
			oracle.Edit{Path: "dryRun", Value: pick(b.r, []any{"All"}, []any{}, []any{"x"})},
			oracle.Edit{Path: pick(b.r, "ignoreStoreReadErrorWithClusterBreakingPotential", "unknown"), Value: chance(b.r, 50)},
		))
	}
	return options
}

func (b *builder) delete() {
	step := oracle.Step{Method: http.MethodDelete, Path: b.path}
	switch n := b.r.IntN(100); {
	case n < 50:
		step.Body = b.deleteOptions()
	case n < 70:
		step.Path = withQuery(b.path, pick(b.r, "dryRun=All", "gracePeriodSeconds=0", "gracePeriodSeconds=5", "gracePeriodSeconds=x",
			"propagationPolicy=Orphan", "propagationPolicy=Foreground", "orphanDependents=true", "orphanDependents=false"))
	}
	b.steps = append(b.steps, step)
}
