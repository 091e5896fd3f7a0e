// Package placement carries the information about declared units and their agents that the scheduler needs, and that a pod or a node has no
// field for.
//
// The exported types of the scheduler hold these values with package private, so none of this is part of their API. The values of units and
// targets are read-only once the scheduler has created them.
package placement

// Tested in internal/tests/sets.
