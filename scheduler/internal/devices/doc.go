// Package devices implements the allocator for Dynamic Resource Allocation (DRA): it chooses devices on a node for
// ResourceClaims. It contains the side-effect-free logic of the DynamicResources scheduler plugin.
//
//	inventory := devices.NewInventory(slices, taintRules)
//	used := devices.NewUse()
//	used.Add(allocationOfAnotherClaim)
//	a := devices.Allocator{Inventory: inventory, Used: used, Classes: classes, Selectors: compiler}
//	results, err := a.Allocate(node, claims)
//
// Allocation is all or nothing. If the claims cannot all be satisfied, the error briefly describes what is missing; it
// means that the node does not fit, not that the allocator failed. Requests are handled in order. Each gets the first
// subrequest, and the first devices by pool, slice and position in the slice, that still allow the other requests to be
// satisfied.
//
// # Supported features
//   - DeviceClasses and selectors
//   - the allocation modes ExactCount and All
//   - prioritized lists (firstAvailable)
//   - matchAttribute and distinctAttribute constraints, including on list attributes
//   - device taints and tolerations
//   - admin access
//   - shared devices with consumable capacity
//   - counters shared by the devices of a pool
//   - ResourceSlices for one node, for nodes selected by label, for all nodes, or with per-device node selection
//
// A pool is considered only once all slices of its latest generation exist.
//
// # Limitations
//
// Binding conditions and derived attributes are not supported. A device with binding conditions is never chosen, and a
// request with derived attributes is never satisfied.
//
// # Concurrency
//
// An [Inventory] is immutable. An [Allocator] is safe for concurrent use as long as its [Use] is not modified.
package devices

// Tested in scheduler.
