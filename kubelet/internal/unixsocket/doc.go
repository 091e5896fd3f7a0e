// Package unixsocket serves and dials the Unix sockets below a kubelet's root directory. On Linux their paths may be longer than a socket address
// allows: a pod that mounts the directory sees them under a shorter one.
package unixsocket

// Tested in kubelet.
