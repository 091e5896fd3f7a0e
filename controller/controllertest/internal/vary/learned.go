package vary

import (
	"regexp"
	"slices"
	"strings"
)

const (
	maxLearned      = 200 // per sample
	maxLearnedDepth = 6   // steps to a field
	maxNamesakes    = 2   // fields that get the value of one hint
	maxCount        = 16  // a larger number of replicas would look like a hot loop
)

// Hint is a value that the controller's code distinguishes from others.
type Hint struct {
	Map, Key string // "annotations" or "labels", and a key in it; or else
	Path     string // the end of a field's path, in any case, and possibly after other names
	Value    any
	Origin   Origin
}

// Learned is an edit of the sample that sets the value of a hint.
type Learned struct {
	*Edit
	Hint  int    // its index
	Field string // that has the value; the Path of the edit is an ancestor if that had to be added or enabled
}

var (
	// commonName matches the fields that many types have. A comparison says little about them without the name of the parent.
	commonName = regexp.MustCompile(`^(name|namespace|kind|type|key|value|reason|message|path|group|version|operator|effect|port)$`)
	countName  = regexp.MustCompile(`(?i)replica|size|count|instance|member|worker|node|shard|server|broker|num|parallel|completion`)
)

// Learn returns edits of the sample itself for the hints that fit its schema and are accepted. It leaves alone what cfg.Values covers.
// The edits start from a sample that has maps of annotations and labels, so that undoing one does not remove the keys of others.
func Learn(sample Object, schema *Schema, cfg Config, hints []Hint) ([]Learned, error) {
	g, root, err := newGenerator(sample, schema, cfg)
	if err != nil {
		return nil, err
	}
	clear(g.seen) // the edits of cfg.Values lack those maps
	for _, name := range []string{"annotations", "labels"} {
		if get(g.sample, "metadata", name) == nil {
			g.sample = with(g.sample, Object{}, "metadata", name).(Object)
		}
	}
	fields := g.scalarFields(root)
	var out []Learned
	for i, h := range hints {
		targets := namesakes(fields, h.Path)
		if h.Map != "" {
			targets = []field{g.child(g.child(g.child(root, "metadata"), h.Map), h.Key)}
		}
		for _, f := range targets {
			isKnown := slices.ContainsFunc(out, func(l Learned) bool { return l.Field == f.path && hints[l.Hint].Value == h.Value })
			if isKnown || len(out) == maxLearned {
				continue
			}
			if e := g.learn(root, f, h); e != nil {
				out = append(out, Learned{Edit: e, Hint: i, Field: f.path})
			}
		}
	}
	return out, nil
}

// scalarFields returns the strings and numbers that the sample can have, breadth first.
func (g *generator) scalarFields(root field) (out []field) {
	for queue := []field{root}; len(queue) > 0; queue = queue[1:] {
		switch f := queue[0]; {
		case slices.Contains([]string{"metadata", "status", "kind", "apiVersion"}, f.path) || len(f.steps) > maxLearnedDepth:
		case f.Type == "array":
			queue = append(queue, g.child(f, item))
		case slices.Contains([]string{"string", "integer", "number"}, f.Type) || f.IntOrString:
			out = append(out, f)
		case f.known == nil || g.inSample(f): // the fields of embedded Kubernetes types would crowd out the operator's own
			for _, name := range keys(f.Properties) {
				queue = append(queue, g.child(f, name))
			}
		}
	}
	return out
}

// namesakes returns the fields whose paths share the longest end with a path from the code.
func namesakes(fields []field, path string) (out []field) {
	names := strings.Split(strings.ToLower(path), ".")
	if slices.Contains(names, "status") {
		return nil
	}
	best := 1
	if commonName.MatchString(names[len(names)-1]) {
		best = 2
	}
	for _, f := range fields {
		own, n := strings.Split(strings.ToLower(strings.ReplaceAll(f.path, item, "")), "."), 0
		for n < min(len(own), len(names)) && own[len(own)-1-n] == names[len(names)-1-n] {
			n++
		}
		if n > best {
			best, out = n, nil
		}
		if n == best {
			out = append(out, f)
		}
	}
	return first(out, maxNamesakes)
}

// learn returns the edit that sets a field to the value of a hint, or nil.
func (g *generator) learn(root, f field, h Hint) *Edit {
	value := h.Value
	if n, ok := value.(int64); ok && n > maxCount && countName.MatchString(f.words) {
		return nil
	}
	isGiven := slices.ContainsFunc(keys(g.given), func(path string) bool { return strings.HasPrefix(f.path+".", path+".") })
	isSelected := h.Map == "labels" && selects(g.sample, h.Key)
	isUnusable := isGiven || !g.schema.fits(f.node, value) || !g.respectsGiven(f, value)
	if isUnusable || isSelected {
		return nil
	}
	last, err := g.addValue(root, f.steps, value)
	if err != nil {
		return nil
	}
	out := &Edit{From: g.sample, To: last.To, Origin: min(h.Origin, last.Origin), Sticky: IsSticky(f.Description), steps: last.steps}
	for e := last; e != nil; e = e.After {
		for len(out.steps) > len(e.steps) || !slices.Equal(out.steps, e.steps[:len(out.steps)]) {
			out.steps = out.steps[:len(out.steps)-1]
		}
	}
	out.Path = strings.ReplaceAll(strings.Join(out.steps, "."), "."+item, item)
	out.Old, out.New = get(out.From, out.steps...), get(out.To, out.steps...)
	return out
}

// On returns the same change as an edit of the result of another. Their fields must not contain each other.
func (e *Edit) On(base *Edit) *Edit {
	out := *e
	out.From, out.After = base.To, base
	out.To, out.Origin = e.ApplyTo(base.To), min(e.Origin, base.Origin)
	out.Old = get(out.From, e.steps...)
	return &out
}
