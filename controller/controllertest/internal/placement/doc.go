// Package placement chooses Nodes for the simulated pods of an exploration.
//
// It differs from a scheduler in two ways. It ignores resources, and describes a Node to add if none fits, so that no value of a field
// keeps a pod from running. And its choice depends on little but the pod's name, so that runs with different histories place pods alike.
//
// The functions do no I/O and do not modify their arguments.
package placement

// Tested in controller/controllertest.
