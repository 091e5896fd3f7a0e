// Package volumemount mounts and limits the volumes of pods.
//
// [Mount] puts a file system in memory at a directory. [Bind] fixes a part of a volume for a container. [Limit] keeps a directory to a
// size. [Device] formats, mounts and expands a block device.
//
// What [Mount] and [Bind] have mounted stays until [Unmount], also when the program ends.
package volumemount

// Tested in internal/tests/volumes and kubelet.
