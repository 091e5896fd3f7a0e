// Package vary derives valid, meaningful edits of a sample object from its schema, for tests that compare "create From, change it to
// To" with "create To".
//
//	schema, err := vary.SchemaOf(k)
//	edits, skipped, err := vary.Edits(sample, schema, vary.Config{Accept: dryRun})
//
// A nonsense value causes a false alarm, which costs more than a missed bug. Values therefore keep the shape of the sample's or the
// default value, embedded Kubernetes types get the values in known.yaml, and anything else is marked [Guessed]. Generated hosts are
// under .invalid, and generated addresses are reserved for documentation (RFC 5737, RFC 3849).
//
// # Order
//
// The caller may stop at any edit, so the most useful ones come first: the user's values, the sample's fields, then absent fields
// breadth first. A field's second value follows the first values of the next level. Within a level, sibling subtrees take turns.
//
// # Ownership
//
// The package does no I/O, starts no goroutines and does not modify its arguments. A Schema is safe for concurrent use. Edits share
// objects with each other: copy one before changing it.
package vary

// Tested in controller/controllertest and internal/tests/bugcorpus.
