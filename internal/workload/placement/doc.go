// Package placement has what the scheduler precomputes for the plugins of declared units and their agents.
//
// The exported types of the scheduler hold these values with package private. They only save time: all of them follow from the objects of
// the units, which any plugin can read. A property on which the scheduler itself acts belongs in scheduler.Traits. The values are
// read-only once the scheduler has created them.
package placement

// Tested in internal/tests/sets.
