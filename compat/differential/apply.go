package main

import (
	"math/rand/v2"
	"net/http"

	"github.com/keelson-dev/keelson/compat/oracle"
)

// applies is the family in which two managers apply an object and its subresources. Edits do not add up, so each apply also
// gives up the fields of its manager's last one.
func (c *catalog) applies(r *rand.Rand) oracle.Sequence {
	b := c.newBuilder(r, "patch")
	if !b.resource.can("patch") || b.resource.inert != nil {
		return c.lifecycle(r)
	}
	b.create(false)
	b.wild = 0
	target, path := b.part()
	for range 5 {
		if chance(r, 40) {
			target, path = b.part()
		}
		body, focus := b.object, pick(r, "", "metadata")
		if target != b.resource && chance(r, 50) {
			focus = "status"
		}
		if chance(r, 40) {
			body = map[string]any{"apiVersion": target.apiVersion, "kind": target.Kind, "metadata": map[string]any{"name": nameOf(b.object)}}
		}
		edits, after := b.edits(target.schema, body, focus)
		if chance(r, 25) {
			edits, after = nil, body
		}
		step := oracle.Step{Method: http.MethodPatch, Type: applyPatch, Body: body, Edits: edits}
		if step.Path = withQuery(path, "fieldManager="+pick(r, "a", "a", "b")); chance(r, 60) {
			step.Path = withQuery(step.Path, "force=true")
		}
		b.write(step, b.affectsOthers(after))
	}
	b.cleanup()
	return b.steps
}

// part returns the resource or, half of the time, a subresource that writes the same kind, and its path.
func (b *builder) part() (*resource, string) {
	if subs := b.resource.subresources; len(subs) > 0 && chance(b.r, 50) {
		if sub := pick(b.r, subs...); sub.Kind == b.resource.Kind && sub.can("update") {
			return sub, b.path + "/" + sub.Name
		}
	}
	return b.resource, b.path
}
