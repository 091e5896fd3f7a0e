package cgroup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Root is where runc expects the hierarchies.
const Root = "/sys/fs/cgroup"

// Driver is how a CRI runtime manages cgroups. Its value is the cgroup that holds all Parents, in the form that the runtime takes.
type Driver string

// The drivers. In the name of a slice, a dash separates the levels.
const (
	Cgroupfs Driver = "/keelson-units"
	Systemd  Driver = "/keelson_units.slice"
)

// orphanAge is the age at which an empty Parent is no longer waiting for its sandbox.
const orphanAge = 10 * time.Minute

// Parent is the cgroup in which a CRI runtime creates the cgroups of one sandbox. It keeps their usage after they are gone.
type Parent struct {
	root   string
	driver Driver
	name   string
}

// NewParent returns the parent for a key, which identifies the sandbox. root is [Root], except in tests.
func NewParent(root string, driver Driver, key string) Parent {
	sum := sha256.Sum256([]byte(key))
	name := hex.EncodeToString(sum[:16])
	if driver == Systemd {
		name = "keelson_units-" + name + ".slice"
	}
	return Parent{root: root, driver: driver, name: name}
}

// FindParent returns the parent for a key if it exists, with either driver.
func FindParent(root, key string) (Parent, bool) {
	for _, driver := range []Driver{Cgroupfs, Systemd} {
		if p := NewParent(root, driver, key); len(p.dirs()) > 0 {
			return p, true
		}
	}
	return Parent{}, false
}

// Parents returns all existing parents, including those of other agents.
func Parents(root string) []Parent {
	var all []Parent
	for _, driver := range []Driver{Cgroupfs, Systemd} {
		var names []string
		for _, top := range (Parent{root: root, driver: driver}).dirs() {
			for _, dir := range children(top) {
				names = append(names, filepath.Base(dir))
			}
		}
		slices.Sort(names)
		for _, name := range slices.Compact(names) {
			if p := (Parent{root: root, driver: driver, name: name}); p.wellFormed() { // else it is a container without a parent
				all = append(all, p)
			}
		}
	}
	return all
}

func (p Parent) wellFormed() bool {
	sum, err := hex.DecodeString(strings.TrimSuffix(strings.TrimPrefix(p.name, "keelson_units-"), ".slice"))
	return err == nil && len(sum) == 16
}

// IsV1 reports whether a runtime on this machine uses cgroup v1, which it also does with a hybrid hierarchy.
func IsV1(root string) bool {
	_, err := os.Stat(filepath.Join(root, "cgroup.controllers"))
	return supported && errors.Is(err, fs.ErrNotExist)
}

// Path is the value for LinuxPodSandboxConfig.CgroupParent.
func (p Parent) Path() string { return path.Join(string(p.driver), p.name) }

// Prepare fails unless this process will be able to remove the parent. With cgroupfs, the runtime creates it with the sandbox.
func (p Parent) Prepare(ctx context.Context) error {
	top := p.root
	if IsV1(p.root) {
		top = filepath.Join(p.root, memory)
	}
	if !writable(top) {
		return fmt.Errorf("this process may not change the cgroups in %s", top)
	}
	if p.driver != Systemd || len(p.dirs()) > 0 {
		return nil
	}
	return callSystemd(ctx, "StartTransientUnit", "ssa(sv)a(sa(sv))", p.name, "replace",
		"3", "CPUAccounting", "b", "true", "MemoryAccounting", "b", "true", "TasksAccounting", "b", "true", "0")
}

// InUse reports whether the runtime has a cgroup in the parent.
func (p Parent) InUse() bool {
	return slices.ContainsFunc(p.dirs(), func(dir string) bool { return len(children(dir)) > 0 })
}

// LimitProcesses allows n processes in addition to those that the sandbox has now. It is for cgroup v1.
func (p Parent) LimitProcesses(ctx context.Context, n int64) error {
	dir, _ := p.group().dir(pids)
	if len(children(dir)) == 0 {
		return fmt.Errorf("the sandbox has no cgroup in %s", dir)
	}
	n += int64(len(processesBelow(dir)))
	if p.driver == Systemd { // it would undo a change of the file alone
		limit := strconv.FormatInt(n, 10)
		if err := callSystemd(ctx, "SetUnitProperties", "sba(sv)", p.name, "true", "1", "TasksMax", "t", limit); err != nil {
			return err
		}
	}
	return writeNumber(dir, "pids.max", n) // systemd responds before it writes
}

// Usage includes what the runtime has used to start the sandbox and its container.
func (p Parent) Usage() Usage { return p.group().Usage() }

// Orphaned reports whether the parent was left by an agent that crashed while it created or removed a sandbox.
func (p Parent) Orphaned(now time.Time) bool {
	for _, dir := range p.dirs() {
		if info, err := os.Stat(dir); err != nil || now.Sub(info.ModTime()) < orphanAge || len(children(dir)) > 0 {
			return false
		}
	}
	return true
}

// Remove does nothing to a parent that is in use.
func (p Parent) Remove(ctx context.Context) error {
	if p.InUse() {
		return nil
	}
	var errs []error
	if p.driver == Systemd && len(p.dirs()) > 0 {
		errs = append(errs, callSystemd(ctx, "StopUnit", "ss", p.name, "replace"))
	}
	for _, dir := range p.dirs() { // runc also uses hierarchies that systemd does not manage
		if err := os.Remove(dir); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

func (p Parent) group() *Group {
	if !IsV1(p.root) {
		return &Group{V2: filepath.Join(p.root, p.Path())}
	}
	g := &Group{V1: map[string]string{}}
	for _, controller := range []string{cpuacct, memory, pids} {
		g.V1[controller] = filepath.Join(p.root, controller, p.Path())
	}
	return g
}

// dirs returns where the parent exists, in any hierarchy.
func (p Parent) dirs() []string {
	hierarchies := []string{p.root}
	if IsV1(p.root) {
		hierarchies = children(p.root)
	}
	var found []string
	for _, hierarchy := range hierarchies {
		dir := filepath.Join(hierarchy, p.Path())
		if _, err := os.Stat(dir); err == nil {
			found = append(found, dir)
		}
	}
	return found
}

// callSystemd calls a method of the manager. See org.freedesktop.systemd1(5).
func callSystemd(ctx context.Context, method, signature string, args ...string) error {
	const name = "org.freedesktop.systemd1"
	call := append([]string{"--quiet", "call", name, "/org/freedesktop/systemd1", name + ".Manager", method, signature}, args...)
	if out, err := exec.CommandContext(ctx, "busctl", call...).CombinedOutput(); err != nil {
		return fmt.Errorf("systemd: %s %s: %w: %s", method, args[0], err, strings.TrimSpace(string(out)))
	}
	return nil
}
