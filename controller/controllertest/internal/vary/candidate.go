package vary

import (
	"reflect"
	"regexp"
	"slices"
)

// candidate is a value to try. A nil value removes the field.
type candidate struct {
	value  any
	origin Origin
}

func offer[T any](origin Origin, values ...T) (out []candidate) {
	for _, v := range values {
		out = append(out, candidate{v, origin})
	}
	return out
}

func derivedIf(sure bool) Origin {
	if sure {
		return Derived
	}
	return Guessed
}

// freeMap matches the maps in which any key makes sense.
var freeMap = regexp.MustCompile(`[._](labels|annotations|env|env_vars|environment|tags)$|^\.(string_|binary_)?data$`)

// candidates returns distinct values that could replace old at f, best first. Lists and maps grow. If old is nil, an optional
// scalar's default is left out.
func (g *generator) candidates(f field, old any) (out []candidate) {
	if user, ok := g.given[f.path]; ok {
		return offer(Derived, user.values...)
	}
	if old == nil && len(f.steps) > maxDepth {
		return nil
	}
	seen := []any{old}
	if old == nil && !f.keep && f.Type != "object" {
		seen = append(seen, f.Default)
	}
	for _, c := range g.propose(f, old) {
		if c.value != nil && !contains(seen, c.value) && g.schema.fits(f.node, c.value) {
			out, seen = append(out, c), append(seen, c.value)
		}
	}
	return out
}

func (g *generator) propose(f field, old any) []candidate {
	list, isList := old.([]any)
	switch r := g.rule(f); {
	case isList || f.Type == "array":
		return g.longerLists(f, list)
	case r != nil:
		return g.applyRule(r, f)
	case f.known != nil:
		return g.knownValues(f)
	case f.Additional.values != nil:
		return g.largerMaps(f, old)
	case f.Type == "object":
		return g.objects(f)
	}
	return g.scalars(f, old)
}

// objects returns objects with only the required fields, then with one more, for rules such as "exactly one of".
func (g *generator) objects(f field) (out []candidate) {
	base, ok := g.minimal(f, 0, "")
	if !ok {
		return nil
	}
	out = append(out, base)
	if f.nested > 1 {
		return out // alternatives at every level would take exponential time
	}
	for variant := 1; variant < 3; variant++ {
		if c, ok := g.minimal(f, variant, ""); ok {
			out = append(out, c)
		}
	}
	for _, name := range keys(f.Properties) {
		if get(base.value, name) == nil && len(out) < 2+maxCandidates {
			for _, c := range first(g.candidates(g.part(f, name), nil), 1) {
				out = append(out, base.with(name, c))
			}
		}
	}
	return out
}

// part returns a field of the object that is being built for f.
func (g *generator) part(f field, name string) field {
	c := g.child(f, name)
	c.nested++
	return c
}

// with returns the object c with a field set. One guessed field makes the object guessed.
func (c candidate) with(name string, part candidate) candidate {
	return candidate{with(c.value, part.value, name), min(c.origin, part.origin)}
}

// minimal builds an object with the required fields other than except. variant selects among each field's candidates.
func (g *generator) minimal(f field, variant int, except string) (candidate, bool) {
	out := candidate{Object{}, Derived}
	for _, name := range keys(f.Properties) {
		// References and list items need a name, although schemas often declare it optional.
		needed := name == "name" && (len(f.Properties) == 1 || f.isItem() || referencePart.MatchString(f.words+".name"))
		if name == except || (!needed && !slices.Contains(f.Required, name)) {
			continue
		}
		candidates := g.candidates(g.part(f, name), nil)
		if len(candidates) == 0 {
			return out, false
		}
		out = out.with(name, candidates[variant%len(candidates)])
	}
	return out, true
}

// largerMaps adds four keys, so that a dependence on map order shows, or else one. The keys are valid as labels, annotations,
// environment variables and file names.
func (g *generator) largerMaps(f field, old any) (out []candidate) {
	for _, names := range [][]string{{"vary_a", "vary_b", "vary_c", "vary_d"}, {"varya", "varyb", "varyc", "varyd"}, {"varya"}} {
		grown := candidate{old, derivedIf(freeMap.MatchString(f.words) && !selectorName.MatchString(f.words))}
		for i, name := range names {
			entry := g.part(f, name)
			if candidates := g.candidates(entry, nil); len(candidates) > 0 {
				grown = grown.with(name, candidates[i%min(2, len(candidates))])
			}
			if entry.Type == "object" || entry.Type == "array" {
				break
			}
		}
		out = append(out, grown)
	}
	return out
}

// longerLists appends a distinct item, or as many as the schema requires.
func (g *generator) longerLists(f field, old []any) (out []candidate) {
	each := g.child(f, item)
	unique := []string{"name", "key", "id", "port", "containerPort", "nodePort", "path", "mountPath"}
	identity := slices.Concat(unique, f.ListKeys, []string{"host"})
	var model any
	if len(old) > 0 {
		model = old[len(old)-1]
	}
	items := g.candidates(each, model)
	if object, ok := model.(Object); ok && f.known == nil && g.rule(f) == nil {
		twin := candidate{object, Derived}
		for _, name := range keys(object) {
			if slices.Contains(identity, name) && name != "protocol" {
				for _, c := range first(g.candidates(g.part(each, name), object[name]), 1) {
					twin = twin.with(name, c)
				}
			}
		}
		items = append([]candidate{twin}, items...)
	}
	isServicePort := f.known != nil && f.known.Type == "ServicePort"
	if isServicePort && model != nil && get(model, "name") == nil {
		return nil // only a Service's sole port may lack a name
	}
	for _, c := range items {
		clashes := func(e any) bool {
			same := func(key string) bool { return get(e, key) != nil && reflect.DeepEqual(get(e, key), get(c.value, key)) }
			return reflect.DeepEqual(e, c.value) || slices.ContainsFunc(unique, same)
		}
		if slices.ContainsFunc(old, clashes) {
			continue
		}
		list := append(slices.Clip(old), c.value)
		if len(list) < min(f.MinItems, maxEnum) {
			for _, longer := range g.longerLists(f, list) {
				out = append(out, candidate{longer.value, min(c.origin, longer.origin)})
			}
			break
		}
		out = append(out, candidate{list, c.origin})
	}
	return out
}
