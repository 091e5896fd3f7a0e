// Package persistent has the rules of PersistentVolumes, their claims and their attachments. The API server, the controllers, the
// scheduler and the kubelet must agree on them.
package persistent

// Tested in internal/tests/volumes.
