package cgroup

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/keelson-dev/keelson/internal/files"
)

// agentGroup is the v2 cgroup for the agent and its supervisors, next to those of the containers. A cgroup other than the root cannot
// both have processes and give controllers to its children.
const agentGroup = "keelson-agent"

const delegateAdvice = "run this process as a systemd service with Delegate=yes, or with systemd-run --scope -p Delegate=yes"

// Delegation is the cgroup of this process, as the parent of others. The zero value is ready to use.
type Delegation struct {
	unitChecked atomic.Bool
}

// Child returns a group below the cgroup of this process, ready for Create. With cgroup v2, it first moves all processes of that cgroup
// into a child. An error explains why the limits cannot be enforced, and what would help.
func (d *Delegation) Child(ctx context.Context, name string, limits Limits) (*Group, error) {
	if !supported {
		return nil, errors.New("limits need the cgroups of Linux: remove them, or use another runtime")
	}
	m := parseMembership(read("/proc/self", "cgroup"))
	own := m.locate(read("/proc/self", "mountinfo"))
	own.V2 = strings.TrimSuffix(own.V2, "/"+agentGroup)
	g, v2Controllers, err := own.plan(name, limits)
	if err != nil {
		return nil, err
	}
	if unit, ofUser := m.unit(); unit != "" && !d.unitChecked.Load() {
		if err := checkUnit(unit, showUnit(ctx, unit, ofUser), own.V2 != "" && len(own.V1) == 0); err != nil {
			return nil, err
		}
		d.unitChecked.Store(ctx.Err() == nil)
	}
	if g.V2 != "" {
		if err := enable(own.V2, v2Controllers); err != nil {
			return nil, fmt.Errorf("%w: %s", err, delegateAdvice)
		}
	}
	return g, nil
}

// plan returns a child of g in the hierarchies that the limits need, and the controllers that it needs of cgroup v2. The child also
// meters CPU time and memory where it can.
func (g *Group) plan(name string, limits Limits) (child *Group, v2Controllers []string, err error) {
	child = &Group{V1: map[string]string{}, Limits: limits}
	available := strings.Fields(read(g.V2, "cgroup.controllers"))
	for _, controller := range limits.controllers() {
		dir, v1 := g.dir(controller)
		switch {
		case v1 && !writable(dir):
			return nil, nil, fmt.Errorf("this process may not change its cgroup %s: with cgroup v1, run it as root", dir)
		case v1:
			child.V1[controller] = filepath.Join(dir, name)
		case !slices.Contains(available, controller):
			return nil, nil, fmt.Errorf("the cgroup of this process has no %s controller: %s; "+
				"if the service has DelegateSubgroup, set it to %s", controller, delegateAdvice, agentGroup)
		case !writable(dir):
			return nil, nil, fmt.Errorf("this process may not change its cgroup %s: %s", dir, delegateAdvice)
		default:
			child.V2, v2Controllers = filepath.Join(dir, name), append(v2Controllers, controller)
		}
	}
	for _, controller := range []string{cpuacct, memory} {
		if dir, v1 := g.dir(controller); v1 && writable(dir) {
			child.V1[controller] = filepath.Join(dir, name)
		}
	}
	if child.V2 != "" && limits.Memory == 0 && slices.Contains(available, memory) {
		v2Controllers = append(v2Controllers, memory)
	}
	return child, v2Controllers, nil
}

// showUnit returns the properties that checkUnit needs, or nothing if systemd does not respond, as inside a container.
func showUnit(ctx context.Context, unit string, ofUser bool) string {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	manager := "--system"
	if ofUser {
		manager = "--user"
	}
	const properties = "--property=LoadState,Delegate,DelegateSubgroup,KillMode"
	out, _ := exec.CommandContext(ctx, "systemctl", manager, "show", properties, "--", unit).Output()
	return string(out)
}

// checkUnit rejects two configurations that would seem to work. Without delegation, systemd undoes the limits when it reloads. And with
// cgroup v2, it cannot start a service in a cgroup that gives controllers to the processes that remain from the last run.
func checkUnit(unit, properties string, v2 bool) error {
	has := func(property string) bool { return slices.Contains(strings.Fields(properties), property) }
	leavesProcesses := has("KillMode=process") || has("KillMode=none")
	needsSubgroup := v2 && strings.HasSuffix(unit, ".service") && leavesProcesses
	switch {
	case !has("LoadState=loaded"):
		return nil
	case has("Delegate=no"):
		return fmt.Errorf("systemd does not delegate the cgroup of %s: %s", unit, delegateAdvice)
	case needsSubgroup && !has("DelegateSubgroup="+agentGroup):
		return fmt.Errorf("systemd could not restart %s while containers run: set DelegateSubgroup=%s (systemd 254) or "+
			"KillMode=mixed, or begin ExecStart with systemd-run --scope -p Delegate=yes", unit, agentGroup)
	}
	return nil
}

// enable gives controllers to the children of a v2 cgroup.
func enable(dir string, controllers []string) error {
	enabled := strings.Fields(read(dir, "cgroup.subtree_control"))
	if !slices.ContainsFunc(controllers, func(c string) bool { return !slices.Contains(enabled, c) }) {
		return nil
	}
	isRoot := read(dir, "cgroup.type") == ""
	for range 100 { // a process may fork while the others are moved
		if !isRoot && read(dir, "cgroup.procs") != "" {
			if err := vacate(dir); err != nil {
				return err
			}
			time.Sleep(time.Millisecond) // one that is exiting cannot be moved
			continue
		}
		if err := write(dir, "cgroup.subtree_control", "+"+strings.Join(controllers, " +")); !errors.Is(err, syscall.EBUSY) {
			return err
		}
	}
	return fmt.Errorf("the cgroup %s has processes that cannot be moved to %s", dir, agentGroup)
}

// vacate moves the processes of a v2 cgroup to its child agentGroup.
func vacate(dir string) error {
	leaf := filepath.Join(dir, agentGroup)
	if err := files.MkdirAllUnsynced(leaf, 0o755); err != nil {
		return err
	}
	for _, pid := range processesIn(dir) {
		if err := writeNumber(leaf, "cgroup.procs", int64(pid)); err != nil && !errors.Is(err, syscall.ESRCH) {
			return err
		}
	}
	return nil
}
