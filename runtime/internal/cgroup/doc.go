// Package cgroup limits and meters containers with Linux control groups.
//
// A [Group] is one cgroup in each hierarchy that it needs. Each controller is taken from its v1 hierarchy if one is mounted, and from
// the v2 hierarchy otherwise, so hybrid machines need no special case. A Group holds only paths: it can be stored as JSON, and any
// process can use it. Its methods are safe for concurrent use, except for Enter.
//
// The process runtime creates groups below the agent's own cgroup, through [Delegation]. A CRI runtime creates them itself, below a
// [Parent].
//
// Sources: Documentation/admin-guide/cgroup-v2.rst and cgroup-v1 in Linux, and https://systemd.io/CGROUP_DELEGATION.
package cgroup
