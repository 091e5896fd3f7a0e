// Package rollout holds the arithmetic of rolling updates, which Deployments, DaemonSets and sets of units share. Its functions are pure,
// and know neither pods nor units.
package rollout
