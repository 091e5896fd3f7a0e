// Package powercut tests that a cluster comes back by itself after a power cut. It contains only tests.
//
// The test runs examples/orchestrator in its own PID, mount and network namespaces, with its DataDir on ext4 in a loop image.
// A cut shuts the file system down without flushing its journal or its dirty pages, and then kills every process, pods
// included. Cuts come during the first start, under load, and during the recovery from an earlier cut. The seed chooses the
// moments and the mount options; scheduling is real, so a seed does not replay a run exactly.
//
// It needs Linux, root, loop devices and mkfs.ext4, and is skipped otherwise:
//
//	KEELSON_LONG_TESTS=1 go test ./internal/tests/powercut -v -timeout 2h -cuts 100 -seed 1
//
// It does not model a disk that reorders or tears writes, and the kernel's boot ID stays the same.
package powercut
