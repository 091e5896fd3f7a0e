package process

import (
	"bytes"
	"maps"
	"os"
	"strconv"
	"syscall"
	"time"
)

// signalAll signals all processes of a container, and reports whether it has any.
func (h *host) signalAll(container string, main *launched, sig syscall.Signal) bool {
	found := h.processes(container, main, false)
	for pid := range found {
		signalMember(main, pid, sig)
	}
	return len(found) > 0
}

// killAll kills all processes of a container, including those that they start meanwhile. With only, it kills just that process's session.
func (h *host) killAll(container string, main *launched, only bool) {
	if h.isolation.Shared && !only {
		main.namespace.kill()
		return
	}
	none := 0
	for round := range 200 {
		found := h.processes(container, main, only)
		if len(found) > 0 {
			none = 0
		} else if none++; none == 2 { // one scan misses a child that forks during it and whose parent exits unseen
			return
		}
		for pid := range found {
			signalMember(main, pid, syscall.SIGKILL)
		}
		time.Sleep(min(time.Duration(round)*time.Millisecond, 20*time.Millisecond))
	}
}

// processes finds the living processes of a container: those in its mount namespace, its session, or with its marker.
func (h *host) processes(container string, main *launched, only bool) map[int]procStat {
	if h.isolation.Shared {
		found := main.namespace.processes()
		maps.DeleteFunc(found, func(_ int, stat procStat) bool { return only && stat.session != main.innerPID })
		return found
	}
	found := map[int]procStat{}
	marker := []byte(markerEnv + "=" + container + "\x00")
	for _, pid := range pids() {
		stat, err := readStat(pid)
		exited := err != nil || stat.state == 'Z' || stat.state == 'X'
		if exited || pid == os.Getpid() {
			continue
		}
		same := main != nil && stat.session == main.pid && stat.start >= main.id.Start
		if !same && !only {
			if main != nil && main.mountNS != "" {
				ns, err := os.Readlink("/proc/" + strconv.Itoa(pid) + "/ns/mnt")
				same = err == nil && ns == main.mountNS
			} else {
				same = bytes.Contains(environ(pid), marker)
			}
		}
		if same {
			found[pid] = stat
		}
	}
	return found
}

// usage sums the usage of a container's living processes, including the CPU time of the children that they have waited for.
func (h *host) usage(container string, main *launched) usage {
	u := usage{Known: true}
	for _, stat := range h.processes(container, main, false) {
		u.Processes++
		u.CPU += (stat.utime + stat.stime + stat.cutime + stat.cstime) * (uint64(time.Second) / clockTicks)
		u.RSS += stat.rss * uint64(os.Getpagesize())
		u.Faults += stat.faults
	}
	return u
}

// signalMember signals a process that host.processes has found.
func signalMember(main *launched, pid int, sig syscall.Signal) {
	if main != nil && main.namespace != nil {
		main.namespace.signal(pid, sig)
	} else {
		_ = syscall.Kill(pid, sig) // it may have exited since
	}
}
