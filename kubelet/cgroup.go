package kubelet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/keelson-dev/keelson/internal/files"
)

// cgroupRoot is the mount point of cgroups: one hierarchy (v2), or one for each controller (v1).
const cgroupRoot = "/sys/fs/cgroup"

// errBelowUsage reports a memory limit that was not set, since the kernel would kill processes to meet it.
var errBelowUsage = errors.New("below current usage")

// cgroupLimits are the limits for all processes of a cgroup together.
type cgroupLimits struct {
	shares int64 // CPU shares, as in v1
	quota  int64 // microseconds of CPU in each cpuPeriodMicro; zero: no limit, as below
	memory int64 // bytes
	pids   int64 // processes and threads
}

// cgroup is a control group, managed through the file system or through systemd.
type cgroup struct {
	root   string   // cgroupRoot, except in tests
	driver string   // as in features
	names  []string // of its ancestors and itself
}

func (g *cgroup) child(name string) *cgroup {
	return &cgroup{g.root, g.driver, append(slices.Clip(g.names), name)}
}

// path returns the cgroup's path in each hierarchy, in the form that the runtime accepts as a cgroup parent.
func (g *cgroup) path() string {
	var out strings.Builder
	for i, name := range g.names {
		if g.driver == driverSystemd {
			name = sliceName(g.names[:i+1])
		}
		out.WriteString("/" + name)
	}
	return out.String()
}

// sliceName returns systemd's name for a cgroup. Dashes separate the levels.
func sliceName(names []string) string {
	return strings.NewReplacer("-", "_", "/", "-").Replace(strings.Join(names, "/")) + ".slice"
}

// unified reports whether the machine has only cgroup v2.
func unified(root string) bool {
	_, err := os.Stat(filepath.Join(root, "cgroup.controllers"))
	return err == nil
}

// set creates the cgroup or changes its limits. A controller that the machine lacks is an error if there is something to limit. With errBelowUsage,
// the other limits have been set.
func (g *cgroup) set(ctx context.Context, l cgroupLimits) error {
	var skipped error
	if l.memory > 0 {
		if used := g.workingSet(); used > l.memory {
			skipped = fmt.Errorf("cgroup %s: memory limit (%d) %w (%d)", g.path(), l.memory, errBelowUsage, used)
		}
	}
	if g.driver == driverSystemd {
		return cmp.Or(g.setUnit(ctx, l, skipped == nil), skipped)
	}
	v2 := unified(g.root)
	for _, s := range l.settings(v2) {
		if s.controller == "memory" && skipped != nil {
			continue
		}
		dir := filepath.Join(g.root, s.controller, g.path())
		if v2 {
			dir = filepath.Join(g.root, g.path())
		} else if _, err := os.Stat(filepath.Join(g.root, s.controller)); err != nil {
			if s.limited {
				return err
			}
			continue
		}
		if err := files.MkdirAllUnsynced(dir, 0o755); err != nil {
			return err
		}
		for above, i := g.root, 0; v2 && i < len(g.names); above, i = filepath.Join(above, g.names[i]), i+1 {
			_ = write(filepath.Join(above, "cgroup.subtree_control"), "+"+s.controller) // a failure shows up below
		}
		if err := write(filepath.Join(dir, s.file), s.value); err != nil && (s.limited || !errors.Is(err, fs.ErrNotExist)) {
			return err
		}
	}
	return skipped
}

func write(file, value string) error {
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}

// workingSet returns the bytes of memory that the cgroup uses without inactive page cache, or zero if that is unknown.
func (g *cgroup) workingSet() int64 {
	dir, file, key := filepath.Join(g.root, "memory", g.path()), "memory.usage_in_bytes", "\ntotal_inactive_file "
	if unified(g.root) {
		dir, file, key = filepath.Join(g.root, g.path()), "memory.current", "\ninactive_file "
	}
	usage, _ := os.ReadFile(filepath.Join(dir, file)) // an error leaves it empty
	stat, _ := os.ReadFile(filepath.Join(dir, "memory.stat"))
	_, rest, _ := strings.Cut("\n"+string(stat), key)
	var used, inactive int64
	if _, err := fmt.Sscan(string(usage)+" "+rest, &used, &inactive); err != nil {
		return 0
	}
	return max(used-inactive, 0)
}

type cgroupSetting struct {
	controller, file, value string
	limited                 bool
}

// settings returns the limits in the format of the kernel's files.
func (l *cgroupLimits) settings(v2 bool) []cgroupSetting {
	or := func(n int64, none string) string {
		if n == 0 {
			return none
		}
		return strconv.FormatInt(n, 10)
	}
	if v2 {
		return []cgroupSetting{
			{"cpu", "cpu.weight", strconv.FormatInt(l.weight(), 10), false},
			{"cpu", "cpu.max", or(l.quota, "max") + " " + strconv.Itoa(cpuPeriodMicro), l.quota != 0},
			{"memory", "memory.max", or(l.memory, "max"), l.memory != 0},
			{"pids", "pids.max", or(l.pids, "max"), l.pids != 0},
		}
	}
	return []cgroupSetting{
		{"cpu", "cpu.shares", strconv.FormatInt(l.shares, 10), false},
		{"cpu", "cpu.cfs_quota_us", or(l.quota, "-1"), l.quota != 0}, // its period is cpuPeriodMicro from the start
		{"memory", "memory.limit_in_bytes", or(l.memory, "-1"), l.memory != 0},
		{"pids", "pids.max", or(l.pids, "max"), l.pids != 0},
	}
}

// weight converts shares to the CPU weight of v2. Source: upstream's getCPUWeight.
func (l *cgroupLimits) weight() int64 {
	return 1 + (l.shares-minimumShares)*9999/(maximumShares-minimumShares)
}

// remove deletes the cgroup and its descendants, once they have no processes.
func (g *cgroup) remove(ctx context.Context) error {
	dirs := g.dirs()
	if len(dirs) > 0 && g.driver == driverSystemd {
		return manageUnit(ctx, "StopUnit", "ss", sliceName(g.names), "replace")
	}
	var errs []error
	for _, dir := range dirs {
		errs = append(errs, removeCgroups(dir))
	}
	return errors.Join(errs...)
}

// dirs returns the cgroup's existing directories in all hierarchies.
func (g *cgroup) dirs() []string {
	var out []string
	for _, tree := range []string{"", "*"} {
		found, _ := filepath.Glob(filepath.Join(g.root, tree, g.path())) // only a bad pattern causes an error
		out = append(out, found...)
	}
	return out
}

// removeCgroups removes a cgroup and its descendants. Their files disappear with them, and cannot be removed individually.
func removeCgroups(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	errs := []error{err}
	for _, e := range entries {
		if e.IsDir() {
			errs = append(errs, removeCgroups(filepath.Join(dir, e.Name())))
		}
	}
	if err := os.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
