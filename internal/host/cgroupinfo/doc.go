// Package cgroupinfo reads the data that the CRI does not report from a container's cgroups. It supports cgroup v1 and v2, and only reads.
// The kubelet and the containers of units both use it.
package cgroupinfo
