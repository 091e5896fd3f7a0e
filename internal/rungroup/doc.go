// Package rungroup runs the long-lived components of a control plane or node.
//
// In a [Group], the first component that fails stops the others. [Retry] is for components whose failure must not stop
// anything else, and [Failures] records which of those are failing.
package rungroup
