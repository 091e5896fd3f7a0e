package vary

import (
	"regexp"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// Rounds are added to a field's rank, in which a level counts 2.
const (
	firstRound  = 0
	secondRound = 3
)

var replicaName = regexp.MustCompile(`[._](replicas|replica_count|instances|members|workers|nodes)$|^\.spec\.size$`)

func (g *generator) planRoot(root field) {
	for _, name := range g.names(root) {
		f := g.child(root, name)
		f.keep = f.keep || name == "spec"
		switch {
		case name == "metadata" && g.PresentOnly:
			g.plan(g.child(f, "labels"))
			g.plan(g.child(f, "annotations"))
		case name == "apiVersion", name == "kind", name == "metadata", name == "status":
		case (name == "type" || name == "immutable") && root.Properties["data"] != nil: // a Secret or ConfigMap would reject the update
		default:
			g.plan(f)
		}
	}
}

// names returns the keys that the object at f has or can have, sorted.
func (g *generator) names(f field) []string {
	object, _ := g.value(f).(Object)
	names := append(keys(f.Properties), keys(object)...)
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		return name == item || name == corev1.LastAppliedConfigAnnotation || g.schema.child(f.node, name) == nil
	})
}

func (g *generator) inSample(f field) bool { return get(g.sample, f.steps...) != nil }

// later queues an attempt to edit f. The field counts as skipped until one succeeds.
func (g *generator) later(f field, round int, run func()) {
	rank := round
	if !g.inSample(f) {
		rank += secondRound + 2*len(f.steps)
	}
	if !g.edited[f.path] {
		g.edited[f.path] = false
	}
	g.queue[rank] = append(g.queue[rank], task{f.steps, run})
}

// plan queues all edits of f and of the fields below it.
func (g *generator) plan(f field) {
	if _, ok := g.given[f.path]; ok {
		return
	}
	switch {
	case g.value(f) != nil:
		g.planChanges(f)
		if g.inSample(f) && g.removable(f) {
			g.later(f, secondRound, func() { g.try(f, candidate{nil, Derived}) })
		}
	case !f.presentOnly:
		g.later(f, firstRound, func() {
			if e := g.try(f, g.candidates(f, nil)...); e != nil {
				g.planChanges(f.following(e))
			}
		})
	}
	takesSelectorKeys := len(g.SelectorKeys) > 0 && !f.presentOnly && f.Additional.values != nil
	if takesSelectorKeys && labelName.MatchString(f.words) && !selectorName.MatchString(f.words) {
		labels := g.value(f)
		for _, key := range g.SelectorKeys {
			labels = with(labels, "colliding", key)
		}
		g.later(f, firstRound, func() { g.try(f, candidate{labels, Colliding}) })
	}
}

func (g *generator) removable(f field) bool {
	object, _ := g.value(f).(Object)
	selected := slices.ContainsFunc(keys(object), func(key string) bool { return g.selected(f, key) })
	return !f.keep && !f.presentOnly && !selected && (f.known == nil || !f.known.Keep) && !referencePart.MatchString(f.words)
}

// selected reports whether f holds labels, and a selector depends on the one with this key.
func (g *generator) selected(f field, key string) bool {
	return !g.PresentOnly && labelName.MatchString(f.words) && (slices.Contains(g.SelectorKeys, key) || selects(g.sample, key))
}

// planChanges queues the edits of a field that has a value, except for its removal.
func (g *generator) planChanges(f field) {
	round := secondRound
	if g.inSample(f) {
		round = firstRound
	}
	change := func() { g.try(f, g.candidates(f, g.value(f))...) }
	switch old := g.value(f).(type) {
	case []any:
		g.planList(f, old, round)
	case Object:
		switch {
		case f.known != nil:
			replace := !g.inSample(f) || len(old) == 0 || f.known.Replace
			if replace && !f.presentOnly && !f.isItem() {
				g.later(f, round, change)
			}
			g.planObject(f)
		case f.Additional.values != nil:
			g.planMap(f, old)
		case g.inSample(f) || g.rule(f) == nil: // a rule's value is not descended into
			g.planObject(f)
		}
	default:
		g.later(f, round, change)
		if r := g.rule(f); len(f.Enum) > 0 || (r != nil && r.Enum) {
			for _, c := range first(g.candidates(f, old), maxEnum) {
				g.later(f, round+secondRound, func() { g.try(f, c) })
			}
		} else if _, whole := old.(int64); whole && replicaName.MatchString(f.words) {
			g.later(f, secondRound, func() { g.try(f, candidate{int64(0), Derived}) })
			g.later(f, secondRound, func() { g.try(f, candidate{int64(1), Derived}) }) // a single replica often has fewer children
		}
	}
}

func (g *generator) planObject(f field) {
	gate := g.closedGate(f, g.value(f))
	planFields := func(f field) {
		for _, name := range g.names(f) {
			c := g.child(f, name)
			if k := f.known; k != nil && k.fields[name] && !slices.Contains(k.Open, name) {
				if !g.inSample(c) || !slices.Contains(k.Change, name) {
					continue
				}
				c.keep = true
				c.presentOnly = c.presentOnly || c.known == nil
			}
			if name != gate {
				g.plan(c)
			}
		}
	}
	if gate == "" {
		planFields(f)
		return
	}
	g.plan(g.child(f, gate))
	g.later(f, firstRound, func() { planFields(f.following(g.try(g.child(f, gate), candidate{true, Derived}))) })
	g.edited[f.path] = true // its fields are reported individually
}

func (g *generator) planMap(f field, old Object) {
	if selectorName.MatchString(f.words) {
		return
	}
	names := slices.DeleteFunc(g.names(f), func(key string) bool { return g.selected(f, key) })
	switch {
	case !g.inSample(f):
		if len(names) > 1 {
			last := g.child(f, names[len(names)-1])
			g.later(last, firstRound, func() { g.try(last, candidate{nil, Derived}) })
		}
		names = first(names, 1)
	case !f.presentOnly:
		g.later(f, secondRound, func() { g.try(f, g.candidates(f, old)...) })
		if freeMap.MatchString(f.words) { // one key stands for all
			names = first(names, 1)
		}
	}
	for i, name := range names {
		c := g.child(f, name)
		c.keep = c.keep || i > 0
		g.plan(c)
	}
}

func (g *generator) planList(f field, old []any, round int) {
	if len(old) > 0 {
		g.plan(g.child(f, item))
	}
	if f.presentOnly {
		return
	}
	// Removing the last item would only undo an append, so the first is removed.
	shorten := func(f field) {
		list := g.value(f).([]any)
		canShorten := len(list) > 1 && (f.known == nil || !f.known.Keep || !g.inSample(f))
		if canShorten {
			c := candidate{list[1:], Derived}
			if r := g.rule(f); r != nil && r.Guessed {
				c.origin = Guessed
			}
			g.later(f, secondRound, func() { g.try(f, c) })
		}
	}
	shorten(f)
	g.later(f, round, func() {
		if e := g.try(f, g.candidates(f, old)...); e != nil && len(old) == 0 {
			g.planChanges(f.following(e))
		} else if e != nil && len(old) == 1 {
			shorten(f.following(e))
		}
	})
}
