package proctree

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/keelson-dev/keelson/internal/host/cgroupinfo"
)

// cgroup is a directory of the cgroup v2 hierarchy. The empty one has no processes.
type cgroup string

func ownCgroup() cgroup {
	return findCgroup(string(readProc("/proc/self/cgroup")), string(readProc("/proc/self/mountinfo")))
}

// findCgroup takes the contents of a process's files cgroup and mountinfo.
func findCgroup(membership, mounts string) cgroup {
	_, own, found := strings.Cut("\n"+membership, "\n0::")
	own, _, _ = strings.Cut(own, "\n")
	if !found || slices.Contains(strings.Split(own, "/"), "..") { // outside of its cgroup namespace
		return ""
	}
	unescape := strings.NewReplacer(`\040`, " ", `\134`, `\`).Replace
	var dir string
	for line := range strings.Lines(mounts) {
		fields := strings.Fields(line)
		if len(fields) < 5 || !strings.Contains(line, " - cgroup2 ") {
			continue
		}
		root := strings.TrimSuffix(unescape(fields[3]), "/")
		if below, ok := strings.CutPrefix(own+"/", root+"/"); ok {
			dir = filepath.Join(unescape(fields[4]), below) // a later mount may hide an earlier one
		}
	}
	return cgroup(dir)
}

func (c cgroup) child(name string) cgroup {
	if c == "" {
		return ""
	}
	return cgroup(c.file(name))
}

func (c cgroup) file(name string) string { return filepath.Join(string(c), name) }

func (c cgroup) create() bool { return c != "" && os.Mkdir(string(c), 0o755) == nil }

// usable reports whether a process can be started in the cgroup. That needs Linux 5.7, clone3, which seccomp filters deny, and permission.
// It must be known beforehand, because an exec.Cmd can be started only once.
func (c cgroup) usable() bool {
	attr := &syscall.SysProcAttr{}
	defer c.enter(attr)()
	_, err := syscall.ForkExec("/dev/null/none", nil, &syscall.ProcAttr{Sys: attr})
	return attr.UseCgroupFD && errors.Is(err, syscall.ENOTDIR) // from execve
}

// enter makes a process start in the cgroup, unless the application has chosen another. Call release after the start.
func (c cgroup) enter(attr *syscall.SysProcAttr) (release func()) {
	if c == "" || attr.UseCgroupFD {
		return func() {}
	}
	fd, err := syscall.Open(string(c), syscall.O_RDONLY|syscall.O_DIRECTORY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return func() {}
	}
	attr.UseCgroupFD, attr.CgroupFD = true, fd
	return func() { _ = syscall.Close(fd) }
}

// children returns the cgroups that the unit's processes have created, as a nested agent does.
func (c cgroup) children() (children []cgroup) {
	entries, _ := os.ReadDir(string(c))
	for _, e := range entries {
		if e.IsDir() {
			children = append(children, c.child(e.Name()))
		}
	}
	return children
}

func (c cgroup) populated() bool {
	return c != "" && bytes.Contains(readProc(c.file("cgroup.events")), []byte("populated 1"))
}

func (c cgroup) pids() (pids []int) {
	if !c.populated() {
		return nil
	}
	for field := range bytes.FieldsSeq(readProc(c.file("cgroup.procs"))) {
		pid, _ := strconv.Atoi(string(field))
		pids = append(pids, pid)
	}
	for _, child := range c.children() {
		pids = append(pids, child.pids()...)
	}
	return pids
}

// had reports whether a zombie, which cgroup.procs omits, has exited in the cgroup.
func (c cgroup) had(pid int) bool {
	return c != "" && bytes.Contains(readProc("/proc/"+strconv.Itoa(pid)+"/cgroup"), []byte("/"+filepath.Base(string(c))))
}

func (c cgroup) oomKills() int64 {
	if c == "" {
		return 0
	}
	return cgroupinfo.ParseOOMKills(readProc(c.file("memory.events")))
}

// kill also reaches processes that fork faster than they can be listed, and those of other users. It needs Linux 5.14.
func (c cgroup) kill() {
	if c == "" {
		return
	}
	if f, err := os.OpenFile(c.file("cgroup.kill"), os.O_WRONLY, 0); err == nil {
		_, _ = f.WriteString("1")
		_ = f.Close()
	}
}

func (c cgroup) remove() {
	if c == "" || !errors.Is(syscall.Rmdir(string(c)), syscall.EBUSY) {
		return
	}
	for _, child := range c.children() {
		child.remove()
	}
	_ = syscall.Rmdir(string(c))
}
