package sandbox

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keelson-dev/keelson/internal/rungroup"
)

const (
	clockTick  = 10 * time.Millisecond // the unit of times in /proc
	killRounds = 10
)

type process struct {
	pid, parent, session int
	started              time.Duration // since the boot
}

// Kill kills a command and its descendants, if it can identify it. It waits for the command to start until ctx is canceled.
func (i Info) Kill(ctx context.Context, c Command) {
	namespace := pidNamespace(i.PID)
	first, ok := readProcess(i.PID)
	isolated := ok && namespace != "" && namespace != pidNamespace(os.Getpid())
	if !isolated || !strings.Contains(readProc(i.PID, "cgroup"), c.ContainerID) {
		return // the number may be from another PID namespace or machine
	}
	for pause := time.Duration(0); rungroup.Sleep(ctx, pause); pause += 50 * time.Millisecond {
		if leader := c.find(processesIn(namespace), first); leader != 0 {
			killSession(namespace, leader)
			return
		}
	}
}

// find returns the command's PID, or 0. runc gives each command a session, and the parent of the container's first process.
func (c Command) find(all []process, first process) int {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &now); err != nil {
		return 0
	}
	began := time.Duration(now.Nano()) - time.Since(c.Began) - clockTick
	candidates := slices.DeleteFunc(all, func(p process) bool {
		return p.pid == first.pid || p.parent != first.parent || p.session != p.pid || p.started < began
	})
	slices.SortFunc(candidates, func(a, b process) int { return cmp.Compare(a.started, b.started) })
	for _, p := range candidates {
		if strings.HasSuffix(readProc(p.pid, "cmdline"), strings.Join(c.Args, "\x00")+"\x00") { // an interpreter may come first
			return p.pid
		}
	}
	if len(candidates) == 1 && c.Alone() {
		return candidates[0].pid
	}
	return 0
}

// killSession kills children before their parents, which then reap them. Orphans would go to the container's first process, and few servers
// expect that: they keep the zombies, or mistake them for crashed workers. The last rounds spare nothing.
func killSession(namespace string, session int) {
	for round := 1; round <= killRounds+2; round++ {
		var members []int
		children := map[int][]process{}
		for _, p := range processesIn(namespace) {
			children[p.parent] = append(children[p.parent], p)
			if p.session == session {
				members = append(members, p.pid)
			}
		}
		if len(members) == 0 {
			return
		}
		for n := 0; n < len(members); n++ { // it grows
			pid := members[n]
			for _, child := range children[pid] {
				if child.session != session {
					members = append(members, child.pid)
				}
			}
			if len(children[pid]) == 0 || round > killRounds {
				_ = unix.Kill(pid, unix.SIGKILL) // it may have exited
			}
		}
		time.Sleep(time.Duration(round) * 20 * time.Millisecond)
	}
}

func processesIn(namespace string) (found []process) {
	entries, _ := os.ReadDir("/proc") // Kill has read from it
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil || pidNamespace(pid) != namespace {
			continue
		}
		if p, ok := readProcess(pid); ok {
			found = append(found, p)
		}
	}
	return found
}

func readProcess(pid int) (process, bool) {
	const parent, session, started = 1, 3, 19 // counted from the field after the name: see proc_pid_stat(5)
	stat := readProc(pid, "stat")
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	if len(fields) <= started {
		return process{}, false
	}
	number := func(field int) int64 {
		n, _ := strconv.ParseInt(fields[field], 10, 64) // the kernel writes a number
		return n
	}
	return process{pid, int(number(parent)), int(number(session)), time.Duration(number(started)) * clockTick}, true
}

// pidNamespace returns "" for a process that is gone.
func pidNamespace(pid int) string {
	link, _ := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", pid))
	return link
}

// readProc returns "" for a process that is gone.
func readProc(pid int, file string) string {
	data, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	return string(data)
}
