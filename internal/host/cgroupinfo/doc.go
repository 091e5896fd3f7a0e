// Package cgroupinfo reads from a container's cgroups what the CRI does not report. It supports cgroup v1 and v2, and only reads.
// The kubelet and the containers of units both use it.
package cgroupinfo
