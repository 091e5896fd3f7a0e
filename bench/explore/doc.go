// Package explore measures how many runs controllertest.Explore makes per second of CPU time, for a small controller:
//
//	go -C bench test ./explore -v -rounds 5
//
// The controller is Keelson's ReplicaSet controller, and the scenario creates, scales and deletes a ReplicaSet. Each run
// starts an API server of its own.
//
// TestOperatorRate and TestOperatorReach measure managertest.Operator with a controller-runtime manager and a CRD of a megabyte.
package explore
