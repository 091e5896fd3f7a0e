package cgroup

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/keelson-dev/keelson/internal/files"
)

// The controllers. In cgroup v2, every cgroup does what cpuacct does.
const (
	cpu     = "cpu"
	cpuacct = "cpuacct"
	memory  = "memory"
	pids    = "pids"
)

// removeTimeout is how long killed processes get to leave their cgroup.
const removeTimeout = 5 * time.Second

// Group is a cgroup with its limits. Usage, Kill and Remove do nothing for a nil Group, or for one that does not exist.
type Group struct {
	V1     map[string]string `json:"v1,omitempty"` // directories, by controller
	V2     string            `json:"v2,omitempty"` // the directory for all other controllers
	Limits Limits            `json:"limits"`
}

// Usage is the resource usage of a group's processes. Zero means unknown.
type Usage struct {
	CPU        time.Duration
	PeakMemory int64 // bytes, with the page cache
	OOMKills   int64
}

// Create creates the group and sets its limits. It may be repeated.
func (g *Group) Create() error {
	existed := writable(g.V2)
	for _, dir := range g.dirs() {
		if err := files.MkdirAllUnsynced(dir, 0o755); err != nil {
			return err
		}
	}
	if !existed {
		if err := g.probe(); err != nil {
			return err
		}
	}
	return errors.Join(g.limitCPU(g.Limits), g.limitMemory(g.Limits.Memory), g.limitProcesses(g.Limits.Processes))
}

// Usage includes processes that have exited. With cgroup v2, PeakMemory needs Linux 5.19.
func (g *Group) Usage() Usage {
	var u Usage
	if g == nil {
		return u
	}
	if dir, v1 := g.dir(cpuacct); v1 {
		u.CPU = time.Duration(readNumber(dir, "cpuacct.usage", ""))
	} else {
		u.CPU = time.Duration(readNumber(dir, "cpu.stat", "usage_usec ")) * time.Microsecond
	}
	if dir, v1 := g.dir(memory); v1 {
		u.PeakMemory, u.OOMKills = readNumber(dir, "memory.max_usage_in_bytes", ""), readNumber(dir, "memory.oom_control", "oom_kill ")
	} else {
		u.PeakMemory, u.OOMKills = readNumber(dir, "memory.peak", ""), readNumber(dir, "memory.events", "oom_kill ")
	}
	return u
}

// Kill sends SIGKILL to the processes of the group, and does not wait for them. The group is of no use afterwards.
func (g *Group) Kill() {
	if g == nil || write(g.V2, "cgroup.kill", "1") == nil { // since Linux 5.14
		return
	}
	dir, _ := g.dir(pids)
	_ = write(dir, "pids.max", "0") // where there is such a file, forks cannot outrun the signals
	for _, dir := range g.dirs() {
		for _, pid := range processesBelow(dir) {
			if pid == os.Getpid() { // one of its threads is in Enter
				continue
			}
			if p, err := os.FindProcess(pid); err == nil {
				_ = p.Kill() // it may have exited
				_ = p.Release()
			}
		}
	}
}

// Remove kills the processes of the group, and removes it with the cgroups below it.
func (g *Group) Remove() error {
	if g == nil {
		return nil
	}
	deadline := time.Now().Add(removeTimeout)
	for pause := time.Millisecond; ; pause = min(2*pause, 100*time.Millisecond) {
		var errs []error
		for _, dir := range g.dirs() {
			errs = append(errs, removeTree(dir))
		}
		if err := errors.Join(errs...); err == nil || errors.Is(err, fs.ErrPermission) || time.Now().After(deadline) {
			return err
		}
		g.Kill()
		time.Sleep(pause)
	}
}

// dir returns the directory with a controller's files. It is empty if the group has none.
func (g *Group) dir(controller string) (dir string, v1 bool) {
	if dir, ok := g.V1[controller]; ok {
		return dir, true
	}
	return g.V2, false
}

// v1Dirs returns each directory once: controllers can share a hierarchy.
func (g *Group) v1Dirs() []string { return slices.Compact(slices.Sorted(maps.Values(g.V1))) }

func (g *Group) dirs() []string {
	if g.V2 == "" {
		return g.v1Dirs()
	}
	return append(g.v1Dirs(), g.V2)
}

func children(dir string) []string {
	entries, _ := os.ReadDir(dir) // it need not exist
	var dirs []string
	for _, entry := range entries {
		if entry.IsDir() {
			dirs = append(dirs, filepath.Join(dir, entry.Name()))
		}
	}
	return dirs
}

// processesIn omits the processes of other PID namespaces, which cgroup v2 lists as 0.
func processesIn(dir string) []int {
	var found []int
	for field := range strings.FieldsSeq(read(dir, "cgroup.procs")) {
		if pid, _ := strconv.Atoi(field); pid > 0 {
			found = append(found, pid)
		}
	}
	return found
}

func processesBelow(dir string) []int {
	found := processesIn(dir)
	for _, child := range children(dir) {
		found = append(found, processesBelow(child)...)
	}
	return found
}

// removeTree fails if a process is left. The files of a cgroup disappear with its directory.
func removeTree(dir string) error {
	for _, child := range children(dir) {
		if err := removeTree(child); err != nil {
			return err
		}
	}
	if err := os.Remove(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// read returns nothing for a file that cannot be read.
func read(dir, name string) string {
	if dir == "" {
		return ""
	}
	content, _ := os.ReadFile(filepath.Join(dir, name))
	return string(content)
}

// readNumber returns the number on the first line with a prefix, or 0.
func readNumber(dir, name, prefix string) int64 {
	for line := range strings.Lines(read(dir, name)) {
		if text, ok := strings.CutPrefix(line, prefix); ok {
			n, _ := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
			return n
		}
	}
	return 0
}

func open(dir, name string) (*os.File, error) {
	if dir == "" {
		return nil, fmt.Errorf("no cgroup hierarchy has %s: %w", name, fs.ErrNotExist)
	}
	return os.OpenFile(filepath.Join(dir, name), os.O_WRONLY, 0)
}

func writable(dir string) bool {
	f, err := open(dir, "cgroup.procs")
	return err == nil && f.Close() == nil
}

func write(dir, name, value string) error {
	f, err := open(dir, name)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}

func writeNumber(dir, name string, n int64) error { return write(dir, name, strconv.FormatInt(n, 10)) }
