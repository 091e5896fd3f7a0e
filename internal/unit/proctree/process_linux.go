package proctree

import (
	"bytes"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// monotonicStarts reports whether a later process never has an earlier start time.
const monotonicStarts = true

func dieWithParent(attr *syscall.SysProcAttr) {
	if attr.Pdeathsig == 0 {
		attr.Pdeathsig = syscall.SIGKILL
	}
}

// pidSpace names the boot and the PID namespace. It is empty if /proc does not show that namespace.
func pidSpace() string {
	if self, _ := os.Readlink("/proc/self"); self != strconv.Itoa(os.Getpid()) {
		return ""
	}
	namespace, _ := os.Readlink("/proc/self/ns/pid")
	first, _ := inspect(1) // the numbers of namespaces are reused
	boot := strings.TrimSpace(string(readProc("/proc/sys/kernel/random/boot_id")))
	return boot + " " + namespace + " " + strconv.FormatUint(first.Start, 10)
}

func listPIDs() ([]int, error) {
	dir, err := os.Open("/proc")
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	pids := make([]int, 0, len(names))
	for _, name := range names {
		if name[0] >= '1' && name[0] <= '9' {
			pid, _ := strconv.Atoi(name)
			pids = append(pids, pid)
		}
	}
	return pids, err
}

// stat holds the fields of /proc/PID/stat that follow the name. See proc_pid_stat(5).
type stat []string

// readStat returns nil if the process is gone. The name may contain spaces and parentheses.
func readStat(pid int) (name string, fields stat) {
	text := string(readProc("/proc/" + strconv.Itoa(pid) + "/stat"))
	from, to := strings.IndexByte(text, '('), strings.LastIndexByte(text, ')')
	if fields = strings.Fields(text[to+1:]); from < 0 || to < from || len(fields) < 49 {
		return "", nil
	}
	return text[from+1 : to], fields
}

func (s stat) number(field int) uint64 {
	n, _ := strconv.ParseUint(s[field-3], 10, 64)
	return n
}

func inspect(pid int) (process, bool) {
	const parent, group, session, threads, start = 4, 5, 6, 20, 22
	name, s := readStat(pid)
	if s == nil {
		return process{}, false
	}
	return process{
		identity: identity{pid, s.number(start)}, name: name,
		parent: int(s.number(parent)), group: int(s.number(group)), session: int(s.number(session)),
		zombie: (s[0] == "Z" || s[0] == "X") && s.number(threads) <= 1, // the state is that of the first thread
	}, true
}

// environ returns the variables with which a process was started, separated by zero bytes. It reports false if the process has exited.
func environ(pid int) ([]byte, bool) {
	const memory, code, first, last = 23, 26, 50, 51
	for range 1000 {
		env, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/environ")
		if len(env) > 0 {
			return env, true
		}
		_, s := readStat(pid)
		if s == nil || s.number(memory) == 0 {
			return nil, false
		}
		if err != nil || (s.number(code) != 0 && s.number(first) == s.number(last)) {
			break
		}
		sleep(time.Millisecond) // the environment is empty during execve
	}
	return nil, true
}

// forkCount returns how many processes and threads were created since the boot, or 0.
func forkCount() uint64 {
	_, rest, _ := bytes.Cut(readProc("/proc/stat"), []byte("\nprocesses "))
	line, _, _ := bytes.Cut(rest, []byte("\n"))
	n, _ := strconv.ParseUint(string(line), 10, 64)
	return n
}

// pidsUniqueSince reports whether no PID that was new at a result of forkCount can have been reused. The kernel hands them out in a cycle.
func pidsUniqueSince(forks uint64) bool {
	limit, _ := strconv.ParseUint(strings.TrimSpace(string(readProc("/proc/sys/kernel/pid_max"))), 10, 64)
	return forks > 0 && forkCount()-forks < limit/2
}

// readProc returns a file of the kernel, or as much as can be read. It takes half the system calls of os.ReadFile.
func readProc(path string) []byte {
	fd, err := syscall.Open(path, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	defer func() { _ = syscall.Close(fd) }()
	var content []byte
	var buffer [4096]byte
	for {
		n, _ := syscall.Read(fd, buffer[:])
		if n <= 0 {
			return content
		}
		content = append(content, buffer[:n]...)
	}
}
