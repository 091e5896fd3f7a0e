package testenv

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// NeedCgroups skips the test unless this process can enforce CPU, memory and process limits below its own cgroup. With cgroup v2, it
// moves this process to a new cgroup until the test ends, since the process runtime would reorganize the present one. Such tests must
// not run in parallel.
func NeedCgroups(t testing.TB) {
	t.Helper()
	const root = "/sys/fs/cgroup"
	if _, err := os.Stat(root + "/cgroup.controllers"); err != nil {
		Need(t, "writable cgroups", "sh", "-c", `for c in cpu cpuacct memory pids; do test -w "$0/$c/cgroup.procs" || exit; done`, root)
		return
	}
	Need(t, "writable cgroups", "sh", "-c", `echo +cpu +memory +pids >"$0/cgroup.subtree_control"`, root)
	membership, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		t.Fatal(err)
	}
	_, previous, _ := strings.Cut(strings.TrimSpace(string(membership)), "0::")
	dir, err := os.MkdirTemp(root, "keelson-test-")
	if err != nil {
		t.Fatal(err)
	}
	move := func(to string) {
		procs, err := os.OpenFile(filepath.Join(to, "cgroup.procs"), os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer procs.Close()
		if _, err := procs.WriteString(strconv.Itoa(os.Getpid())); err != nil {
			t.Fatal(err)
		}
	}
	move(dir)
	t.Cleanup(func() {
		move(filepath.Join(root, previous))
		entries, _ := os.ReadDir(dir)
		for _, entry := range entries {
			if entry.IsDir() {
				_ = os.Remove(filepath.Join(dir, entry.Name())) // a failure shows below
			}
		}
		if err := os.Remove(dir); err != nil {
			t.Errorf("processes are left in the test's cgroup: %v", err)
		}
	})
}
