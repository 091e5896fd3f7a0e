// Package streammemory derives the limits on streams to machines from the memory of a process: a member, a gateway, an agent or a node.
//
// Streams get a quarter of the memory, and each counts as if it had stalled, so none has to be closed when they all do. The larger windows
// of busy streams get another sixteenth.
package streammemory
