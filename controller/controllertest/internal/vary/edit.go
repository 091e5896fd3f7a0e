package vary

import (
	"errors"
	"fmt"
	"reflect"
	"slices"

	kruntime "k8s.io/apimachinery/pkg/runtime"
)

const (
	maxEdits      = 1000         // per sample
	maxAccepts    = 5 * maxEdits // bounds the time if most candidates are rejected
	maxDepth      = 10           // steps to an absent field
	maxCandidates = 6            // per edit
	maxEnum       = 12
)

// Edit is a change of one field.
type Edit struct {
	Path     string
	From, To Object // whole objects; read-only
	Old, New any    // the field's value in From and To; nil means absent
	After    *Edit  // the earlier edit whose To is this From; nil if From is the sample
	Origin   Origin
	Sticky   bool // see IsSticky

	steps []string
}

// ApplyTo returns an object with the field of the edit set to its new value. The object is From with edits of unrelated fields.
func (e *Edit) ApplyTo(object Object) Object { return with(object, e.New, e.steps...).(Object) }

// Origin is where an edit's value comes from, and so how far it can be trusted.
type Origin int

const (
	// Guessed is a free-form value that may be nonsense. An edit is also Guessed if a required sibling or its After is.
	Guessed Origin = iota
	// Derived is an enum value, a bool, a bounded number, a value shaped like the sample's or the default, a known-good value or a removal.
	Derived
	// Colliding sets labels that the operator uses in selectors.
	Colliding
	// Given is a value from Config.Values.
	Given
)

// Config adjusts Edits. The zero value works.
type Config struct {
	// Values are the user's values by path: anything that encodes as JSON, or nil to remove the field. They replace the generated values
	// of the field and of those below it. An empty list leaves all of these alone. Paths that the schema lacks are ignored.
	Values map[string][]any

	// Accept is a dry-run create. It may modify its argument. Nil accepts every object.
	Accept func(Object) error

	// SelectorKeys are the label keys that the operator's children use in selectors. Without any, there are no Colliding edits.
	SelectorKeys []string

	// PresentOnly limits generated edits to changes of the scalars that the sample has, including its labels and annotations.
	PresentOnly bool
}

// generator is the state of one call of Edits.
type generator struct {
	Config
	schema  *Schema
	table   *table
	sample  Object
	given   map[string]given
	queue   queue
	edits   []*Edit
	seen    map[transition]*Edit
	edited  map[string]bool // by path; false if the field was considered in vain
	accepts int
	ports   int64 // how many have been allocated
}

type transition struct {
	after *Edit
	to    string
}

// Edits returns up to about 1,000 edits of everything but the sample's apiVersion, kind, metadata and status. The result is
// deterministic if cfg.Accept is. skipped lists, sorted, the paths for which no value was found or accepted, or that are beyond the
// limits; it omits the paths below them. A value of cfg.Values that is rejected or cannot be encoded is an error.
func Edits(sample Object, schema *Schema, cfg Config) (edits []*Edit, skipped []string, err error) {
	g, root, err := newGenerator(sample, schema, cfg)
	if err != nil {
		return nil, nil, err
	}
	g.planRoot(root)
	for t := range g.queue.drain {
		if len(g.edits) >= maxEdits || g.accepts >= maxAccepts {
			break
		}
		t.run()
	}
	return g.edits, slices.DeleteFunc(keys(g.edited), func(path string) bool { return g.edited[path] }), nil
}

func newGenerator(sample Object, schema *Schema, cfg Config) (g *generator, root field, err error) {
	g = &generator{Config: cfg, schema: schema, queue: queue{}, seen: map[transition]*Edit{}, edited: map[string]bool{}}
	root = field{node: schema.root, presentOnly: cfg.PresentOnly}
	if err := convert(sample, &g.sample); err != nil {
		return nil, root, fmt.Errorf("encoding the sample: %w", err)
	}
	if g.table, err = loadTable(); err != nil {
		return nil, root, err
	}
	return g, root, g.addGiven(root)
}

// from returns the object that edits of f start from.
func (g *generator) from(f field) Object {
	if f.after != nil {
		return f.after.To
	}
	return g.sample
}

func (g *generator) value(f field) any { return get(g.from(f), f.steps...) }

// try adds an edit for the first candidate that is accepted. It returns nil if there is none.
func (g *generator) try(f field, candidates ...candidate) *Edit {
	for _, c := range first(candidates, maxCandidates) {
		if (c.value != nil && !g.schema.fits(f.node, c.value)) || !g.respectsGiven(f, c.value) {
			continue
		}
		if e, err := g.add(f, c); err == nil {
			return e
		}
	}
	return nil
}

var errUnchanged = errors.New("the field already has this value")

// add adds an edit if it is accepted, or returns an equal edit that was added earlier.
func (g *generator) add(f field, c candidate) (*Edit, error) {
	if reflect.DeepEqual(g.value(f), c.value) {
		return nil, errUnchanged
	}
	to := with(g.from(f), c.value, f.steps...).(Object)
	key := transition{f.after, encode(to)}
	if g.seen[key] == nil {
		if g.Accept != nil {
			g.accepts++
			if err := g.Accept(kruntime.DeepCopyJSON(to)); err != nil {
				return nil, err
			}
		}
		if f.after != nil && f.after.Origin == Guessed {
			c.origin = Guessed
		}
		g.seen[key] = &Edit{Path: f.path, From: g.from(f), To: to, Old: g.value(f), New: c.value, After: f.after, Origin: c.origin}
		g.seen[key].Sticky, g.seen[key].steps = IsSticky(f.Description), f.steps
		g.edits = append(g.edits, g.seen[key])
	}
	g.edited[f.path] = true
	return g.seen[key], nil
}
