package e2e_test

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// memoryCgroup is a cgroup with a memory limit and without swap, which is removed when the test ends.
type memoryCgroup struct {
	dir string
	v2  bool
}

// newMemoryCgroup skips the test unless this process can create one.
func newMemoryCgroup(t *testing.T, limit int64) memoryCgroup {
	if os.Geteuid() != 0 {
		t.Skip("needs root, for a cgroup")
	}
	parent, v2 := memoryCgroupParent()
	if parent == "" {
		t.Skip("needs a cgroup hierarchy with the memory controller")
	}
	g := memoryCgroup{dir: path.Join(parent, fmt.Sprint("keelson-test-", os.Getpid())), v2: v2}
	if err := os.Mkdir(g.dir, 0o755); err != nil {
		t.Skipf("needs to create a cgroup: %v", err)
	}
	t.Cleanup(func() { require.NoError(t, os.Remove(g.dir)) })
	bytes := strconv.FormatInt(limit, 10)
	memory, swap, noSwap := "memory.limit_in_bytes", "memory.memsw.limit_in_bytes", bytes
	if v2 {
		memory, swap, noSwap = "memory.max", "memory.swap.max", "0"
	}
	require.NoError(t, os.WriteFile(path.Join(g.dir, memory), []byte(bytes), 0))
	if _, err := os.Stat(path.Join(g.dir, swap)); err == nil { // the kernel may not account for swap
		require.NoError(t, os.WriteFile(path.Join(g.dir, swap), []byte(noSwap), 0))
	}
	return g
}

// memoryCgroupParent returns the directory of this process's memory cgroup. In cgroup v2, the children of a group with processes have no
// controllers, so it returns the nearest ancestor whose children have the memory controller.
func memoryCgroupParent() (dir string, v2 bool) {
	const mount = "/sys/fs/cgroup"
	groups, _ := os.ReadFile("/proc/self/cgroup")
	for line := range strings.Lines(string(groups)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) != 3 {
			continue
		}
		if slices.Contains(strings.Split(fields[1], ","), "memory") {
			own := path.Join(mount, "memory", fields[2])
			if _, err := os.Stat(own); err != nil { // a container has only its own group mounted
				own = path.Join(mount, "memory")
			}
			return own, false
		}
		for own := path.Join(mount, fields[2]); fields[1] == "" && strings.HasPrefix(own, mount); own = path.Dir(own) {
			enabled, _ := os.ReadFile(path.Join(own, "cgroup.subtree_control"))
			if slices.Contains(strings.Fields(string(enabled)), "memory") {
				return own, true
			}
		}
	}
	return "", false
}

// command returns the arguments that run a command in the cgroup from its first instruction.
func (g memoryCgroup) command(args ...string) []string {
	return append([]string{"sh", "-c", `echo $$ >"$0" && exec "$@"`, path.Join(g.dir, "cgroup.procs")}, args...)
}

// kills returns how many processes the kernel has killed for lack of memory.
func (g memoryCgroup) kills() int64 {
	if g.v2 {
		return numberInFile(path.Join(g.dir, "memory.events"), "oom_kill")
	}
	return numberInFile(path.Join(g.dir, "memory.oom_control"), "oom_kill")
}

// numberInFile returns the number that follows name at the start of a line, or 0.
func numberInFile(file, name string) int64 {
	content, _ := os.ReadFile(file)
	for line := range strings.Lines(string(content)) {
		if fields := strings.Fields(line); len(fields) >= 2 && fields[0] == name {
			n, _ := strconv.ParseInt(fields[1], 10, 64)
			return n
		}
	}
	return 0
}
