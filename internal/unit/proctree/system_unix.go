//go:build unix

package proctree

import (
	"io/fs"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// isolate gives a process a session of its own, unless the application has asked for something that excludes one.
func isolate(attr *syscall.SysProcAttr) {
	switch {
	case attr.Setsid || attr.Setpgid || attr.Foreground:
	case attr.Noctty:
		attr.Setpgid = true
	default:
		attr.Setsid = true
	}
	dieWithParent(attr)
}

// sessionOf returns -1 if the process is gone.
func sessionOf(pid int) int {
	session, err := unix.Getsid(pid)
	if err != nil {
		return -1
	}
	return session
}

func (c *command) groupExists() bool { return !c.hasExited() || syscall.Kill(-c.PID, 0) == nil }

func (c *command) signalGroup(signal syscall.Signal) {
	if syscall.Kill(-c.PID, signal) != nil { // it may have joined another group
		_ = c.process.Signal(signal)
	}
}

// resume lets a stopped process act on a signal.
func (p process) resume() { p.signal(syscall.SIGCONT) }

func (p process) reap() {
	if _, ok := p.exists(); ok {
		_, _ = syscall.Wait4(p.PID, nil, syscall.WNOHANG, nil)
	}
}

// sleep does not use the runtime's clock. A signal can end it early.
func sleep(d time.Duration) {
	timeout := unix.NsecToTimeval(d.Nanoseconds())
	_, _ = unix.Select(0, nil, nil, nil, &timeout)
}

func inode(info fs.FileInfo) uint64 { return info.Sys().(*syscall.Stat_t).Ino }
