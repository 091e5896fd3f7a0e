package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	envtestDirPrefix = "k8s_test_framework_" // of the temporary directories that envtest passes to both binaries
	parentPollTime   = 200 * time.Millisecond
)

// startedByTest reports whether the process should stop with its parent. A shell may exit and leave a server running on purpose.
func (p platform) startedByTest(parent int, args []string) bool {
	if slices.ContainsFunc(args, func(arg string) bool { return strings.Contains(arg, envtestDirPrefix) }) {
		return true
	}
	if p != linux {
		return false
	}
	executable, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", parent))
	name := filepath.Base(executable)
	return err == nil && !strings.HasSuffix(name, "sh") && name != "busybox"
}

// awaitExit returns when the parent process has exited. Linux's parent-death signal does not serve: it is sent when the thread exits
// that has started the child.
func (p platform) awaitExit(parent int) {
	if p == windows { // where a process keeps the ID of a parent that has exited, but can wait for any process
		if process, err := os.FindProcess(parent); err == nil {
			_, _ = process.Wait()
		}
		return
	}
	for os.Getppid() == parent {
		time.Sleep(parentPollTime)
	}
}
