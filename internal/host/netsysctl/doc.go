// Package netsysctl sets the Linux network parameters that the pod network, the kernel dataplanes and NetworkPolicy
// enforcement depend on. It writes only values that differ, so it succeeds on a prepared machine whose /proc/sys is
// read-only. Each error names the command that an administrator can run instead.
package netsysctl
