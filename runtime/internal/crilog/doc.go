// Package crilog writes a container's output in the log format of CRI, which the kubelet reads and rotates. It also reads the log of a
// container that has no kubelet.
package crilog
