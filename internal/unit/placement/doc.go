// Package placement carries what the scheduler needs to know about declared units and their agents, and what a pod or a node has no
// field for.
//
// The exported types of the scheduler hold these values with package private, so none of this is part of their API. Those of units and
// targets are read-only once the scheduler has created them.
package placement
