package main

import (
	"math/rand/v2"

	"github.com/keelson-dev/keelson/compat/oracle"
)

// family generates sequences of one sort.
type family struct {
	name   string // the text before the first hyphen names its file in oracle/testdata/cases
	weight int    // its share of the seeds
	// generate must depend only on r. It is called concurrently.
	generate func(r *rand.Rand) oracle.Sequence
}

// families returns all families.
func families(c *catalog) []family {
	return []family{
		{"builtin-create", 200, c.creates},
		{"builtin-lifecycle", 700, c.lifecycle},
		{"builtin-metadata", 100, c.metadata},
		{"builtin-apply", 60, c.applies},
		{"builtin-collection", 60, c.collection},
		{"crd-objects", 10, customResources},
		{"crd-invalid", 20, invalidCRDs},
		{"crd-update", 2, changedCRDs},
	}
}

// generate returns the sequence of a seed and the name of its family.
func generate(all []family, seed uint64) (string, oracle.Sequence) {
	r := rand.New(rand.NewPCG(seed, 0)) //nolint:gosec // sequences must be reproducible
	f := weighted(r, all, func(f family) int { return f.weight })
	return f.name, f.generate(r)
}

func weighted[T any](r *rand.Rand, choices []T, weight func(T) int) T {
	total := 0
	for _, c := range choices {
		total += weight(c)
	}
	n, i := r.IntN(total), 0
	for ; n >= weight(choices[i]); i++ {
		n -= weight(choices[i])
	}
	return choices[i]
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func chance(r *rand.Rand, percent int) bool { return r.IntN(100) < percent }
