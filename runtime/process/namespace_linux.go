package process

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/runtime/internal/pidinit"
)

// namespace is the PID, mount and UTS namespaces of a container whose supervisor is shared. They last as long as its init process.
// The files are closed when that has exited, and their descriptors are never used unguarded: they may be another container's by then.
type namespace struct {
	init  *launched
	procs *os.Root // its /proc
}

// startShared starts a process of a shared supervisor. It needs no parent-death signal: the supervisor is process 1 of a PID namespace
// around those of the containers. Its thread stays nevertheless, because it may ask for one itself, as bwrap --die-with-parent does.
func (h *host) startShared(l *launch, onThread func(*launch, *launched) error) (*launched, error) {
	p := &launched{done: make(chan struct{})}
	started := make(chan error)
	go onOwnThread(false, func() {
		started <- onThread(l, p)
		if p.pidfd != nil {
			<-p.done
		}
	})
	err := <-started
	if ns := p.namespace; ns != nil && l.Join == nil {
		ns.init.follow(ns.close)
		p.initID = ns.init.id
		if err != nil {
			ns.kill()
		}
	}
	if err != nil {
		return nil, err
	}
	if p.pidfd != nil {
		p.follow(func() {})
	}
	return p, nil
}

// enterNamespace moves the calling thread into the container's namespaces, which it creates for the main process. p.namespace is set as
// soon as there is an init process, even if an error follows.
func (h *host) enterNamespace(l *launch, p *launched) error {
	if l.Join != nil {
		p.namespace = l.Join.namespace
		return p.namespace.join()
	}
	if err := unix.Unshare(unix.CLONE_NEWPID | unix.CLONE_NEWUTS); err != nil {
		return fmt.Errorf("create a PID namespace: %w", err)
	}
	if h.hostname != "" {
		if err := unix.Sethostname([]byte(h.hostname)); err != nil {
			return fmt.Errorf("set hostname: %w", err)
		}
	}
	root := filepath.Join(h.dir, rootDir)
	// The init process has the supervisor's privileges, so it is loaded before the container's mounts can replace a library.
	mounts, err := newRoot(root, l.Mounts, l.ReadonlyRoot, func() (err error) {
		p.namespace, err = startInit(filepath.Join(root, "proc"), l.Files)
		return err
	})
	if err != nil {
		return err
	}
	return mounts.Close()
}

// startInit starts process 1 with the container's files, so that /proc/1/fd/1 leads to the log. It may return both results.
func startInit(procDir string, stdio [3]*os.File) (*namespace, error) {
	ours, theirs, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer ours.Close()
	pidfd := -1
	// With transparent huge pages, its first allocation would zero 2 MiB, and keep them.
	pid, err := syscall.ForkExec("/proc/self/exe", []string{"keelson-init"}, &syscall.ProcAttr{
		Env:   []string{pidinit.Variable + "=" + procDir, "GOMAXPROCS=1", "GOGC=off", "GODEBUG=disablethp=1"},
		Files: []uintptr{^uintptr(0), stdio[1].Fd(), stdio[2].Fd(), theirs.Fd()},
		Sys:   &syscall.SysProcAttr{PidFD: &pidfd},
	})
	theirs.Close()
	if err != nil {
		return nil, fmt.Errorf("start the init process: %w", err)
	}
	ns := &namespace{init: &launched{pid: pid, pidfd: pollable(pidfd), done: make(chan struct{})}}
	_ = ours.SetReadDeadline(time.Now().Add(readyTimeout)) // a pipe supports that
	report, err := io.ReadAll(ours)
	if err != nil {
		return ns, fmt.Errorf("wait for the init process: %w", err)
	} else if string(report) != pidinit.Ready {
		return ns, fmt.Errorf("the init process failed: %s", cmp.Or(string(report), "it exited"))
	}
	ns.procs, err = os.OpenRoot(procDir)
	return ns, err
}

// probeNamespace checks that a shared supervisor can create and join namespaces, which needs Linux 5.8.
func probeNamespace() error {
	fd, err := unix.PidfdOpen(os.Getpid(), 0)
	if err != nil {
		return fmt.Errorf("open a pidfd: %w", err)
	}
	if err := errors.Join(unix.Close(fd), files.MkdirAllUnsynced(rootDir, 0o700)); err != nil {
		return err
	}
	h := &host{dir: "."}
	p, err := h.startShared(&launch{Files: [3]*os.File{os.Stdin, os.Stdout, os.Stderr}}, func(l *launch, p *launched) error {
		if err := h.enterNamespace(l, p); err != nil {
			return err
		}
		return p.namespace.join()
	})
	if err == nil {
		p.namespace.kill()
	}
	return err
}

func (n *namespace) join() error {
	err := withFD(n.init.pidfd, func(fd int) error { return unix.Setns(fd, unix.CLONE_NEWPID|unix.CLONE_NEWNS|unix.CLONE_NEWUTS) })
	if err != nil {
		return fmt.Errorf("enter the container's namespaces: %w", err)
	}
	return nil
}

// processes returns the living processes other than init, by their PIDs in the namespace.
func (n *namespace) processes() map[int]procStat {
	dir, err := n.procs.Open(".")
	if err != nil {
		return nil
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(-1)
	found := map[int]procStat{}
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil || pid == 1 {
			continue
		}
		content, _ := n.procs.ReadFile(name + "/stat") // it may have exited
		if stat, err := parseStat(content); err == nil && stat.state != 'Z' && stat.state != 'X' {
			found[pid] = stat
		}
	}
	return found
}

// signal takes a PID in the namespace.
func (n *namespace) signal(pid int, sig syscall.Signal) {
	if dir, err := n.procs.Open(strconv.Itoa(pid)); err == nil {
		sendSignal(dir, sig)
		dir.Close()
	}
}

// kill kills all processes, and waits for them.
func (n *namespace) kill() {
	sendSignal(n.init.pidfd, syscall.SIGKILL)
	select {
	case <-n.init.done:
	case <-time.After(killTimeout):
	}
}

func (n *namespace) close() {
	if n.procs != nil {
		_ = n.procs.Close()
	}
}

// follow identifies a child by its pidfd, and reaps it in the background. The calling thread must see the agent's /proc.
func (p *launched) follow(exited func()) {
	_ = withFD(p.pidfd, func(fd int) error { // the PIDs stay 0, which means unknown
		info, err := os.ReadFile("/proc/self/fdinfo/" + strconv.Itoa(fd))
		_, rest, _ := strings.Cut(string(info), "NSpid:")
		line, _, _ := strings.Cut(rest, "\n")
		if pids := strings.Fields(line); len(pids) > 0 {
			outer, _ := strconv.Atoi(pids[0])
			p.id = identify(outer)
			p.innerPID, _ = strconv.Atoi(pids[len(pids)-1])
		}
		return err
	})
	inherited := ownPeakMemory()
	go func() {
		if conn, err := p.pidfd.SyscallConn(); err == nil {
			_ = conn.Read(func(fd uintptr) bool { // after an error, reap blocks a thread instead
				ready, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
				return ready != 0
			})
		}
		p.reap(inherited)
		p.pidfd.Close()
		exited()
		close(p.done)
	}()
}

// sendSignal signals a process by its pidfd or its directory in /proc, unless it has exited.
func sendSignal(process *os.File, sig syscall.Signal) {
	_ = withFD(process, func(fd int) error { return unix.PidfdSendSignal(fd, sig, nil, 0) })
}

// pollable returns a file that a goroutine can wait for without a thread, or nil for a negative descriptor.
func pollable(fd int) *os.File {
	_ = unix.SetNonblock(fd, true)
	return os.NewFile(uintptr(fd), "")
}

// withFD keeps the file open while it calls use.
func withFD(f *os.File, use func(fd int) error) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	if closed := conn.Control(func(fd uintptr) { err = use(int(fd)) }); closed != nil {
		return closed
	}
	return err
}
