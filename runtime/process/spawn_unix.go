//go:build linux || darwin

package process

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/keelson-dev/keelson/internal/host/reexec"
)

const (
	// supervisorEnv holds the directory of the sandbox that the process is the supervisor of.
	supervisorEnv = "KEELSON_SUPERVISOR"
	// isolationEnv holds the namespaces it was started in, as JSON.
	isolationEnv = "KEELSON_SUPERVISOR_ISOLATION"

	supported = true

	// containerUmask is what containers start with, as under runc, whatever the agent's umask is.
	containerUmask = 0o022

	// readyTimeout is how long a new supervisor may take, on a machine that has other things to do.
	readyTimeout = 30 * time.Second
)

// Main lets the program supervise pods: call it first thing in main, or in TestMain. It returns at once in a program
// that was started by a user. In one that a Runtime started as the supervisor of a pod it never returns.
func Main() {
	if os.Getenv(supervisorEnv) == "" {
		reexec.Allow()
		return
	}
	os.Exit(supervise())
}

// readiness is what a new supervisor tells the agent over its pipe.
type readiness struct {
	Error string `json:"error,omitempty"`
	Port  bool   `json:"port,omitempty"` // a port of the node can't be had, whatever the isolation
}

func encodeReadiness(err error) []byte {
	var answer readiness
	if err != nil {
		answer.Error, answer.Port = err.Error(), errors.Is(err, errPort)
	}
	content, _ := json.Marshal(answer)
	return content
}

// supervise is the supervisor's main. Descriptor 3 is the lock, 4 the pipe for readiness, 5 the tether if any; the working directory is the
// sandbox's, and the only name it has for it: the directory may be moved while the pod runs. A sharedSupervisor gets its socket in place
// of the lock.
func supervise() int {
	lock, ready := os.NewFile(3, "lock"), os.NewFile(4, "ready")
	syscall.CloseOnExec(3)
	syscall.CloseOnExec(4)
	syscall.CloseOnExec(5)
	var i isolation
	err := json.Unmarshal([]byte(os.Getenv(isolationEnv)), &i)
	// Caught and dropped, not ignored: what is ignored would stay so in the containers.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP, syscall.SIGINT)
	term, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	syscall.Umask(containerUmask)
	report := func(err error) {
		_, _ = ready.Write(encodeReadiness(err)) // the agent may have died
		ready.Close()
	}
	if i.Shared {
		return superviseShared(term, i, lock, report)
	}

	debug.SetGCPercent(50)
	var s *supervisor
	if err == nil {
		s, err = newSupervisor(".", i, true)
	}
	if report(err); err != nil {
		return 1
	}
	if tethered(s.config) {
		go s.watchTether(os.NewFile(5, "tether"))
	}
	unregister := context.AfterFunc(term, s.end)
	defer unregister()
	<-s.ended
	lock.Close()
	return 0
}

// lockDir takes the sandbox's lock. It is free when no supervisor lives, and only then.
func lockDir(dir string) (*os.File, bool, error) {
	f, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, false, err
	}
	err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if err == nil {
		return f, true, nil
	}
	f.Close()
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return nil, false, nil
	}
	return nil, false, &os.PathError{Op: "lock", Path: dir, Err: err}
}

// spawn starts a supervisor process and waits until it is ready. The lock passes to it, and so does the tether unless it is nil.
func spawn(dir, name string, i isolation, lock, tether *os.File) (id processID, err error) {
	path, err := supervisorPath()
	if err != nil {
		return id, err
	}
	mode := os.O_TRUNC
	if i.Shared {
		mode = os.O_APPEND // the file may tell why the last one crashed
	}
	stderr, err := os.OpenFile(filepath.Join(dir, stderrFile), os.O_WRONLY|os.O_CREATE|mode, 0o600)
	if err != nil {
		return id, err
	}
	defer stderr.Close()
	r, w, err := os.Pipe()
	if err != nil {
		return id, err
	}
	defer r.Close()
	level, err := json.Marshal(i)
	if err != nil {
		return id, err
	}
	cmd := &exec.Cmd{
		Path: path,
		Args: []string{"keelson-supervisor", name},
		Dir:  dir,
		Env: []string{supervisorEnv + "=" + dir, isolationEnv + "=" + string(level), "GOMAXPROCS=2", "GOTRACEBACK=all",
			"GORACE=atexit_sleep_ms=0"}, // in a program built with -race: else each supervisor ends a second late
		Stderr:      stderr,
		ExtraFiles:  []*os.File{lock, w},
		SysProcAttr: supervisorAttr(i),
	}
	if tether != nil {
		cmd.ExtraFiles = append(cmd.ExtraFiles, tether)
	}
	if v, ok := os.LookupEnv("GOCOVERDIR"); ok {
		cmd.Env = append(cmd.Env, "GOCOVERDIR="+v)
	}
	err = cmd.Start()
	w.Close()
	if err != nil {
		for _, refusal := range []error{syscall.EPERM, syscall.EACCES, syscall.ENOSPC, syscall.EUSERS, syscall.EINVAL, syscall.ENOSYS} {
			if errors.Is(err, refusal) { // what clone(2) answers where namespaces are forbidden or used up
				return id, fmt.Errorf("%w: start the supervisor: %w%s", errDenied, err, restriction(i))
			}
		}
		return id, fmt.Errorf("start the supervisor: %w", err)
	}
	id = identify(cmd.Process.Pid)
	cmd.Process.Release()

	var answer readiness
	r.SetReadDeadline(time.Now().Add(readyTimeout))
	if err := json.NewDecoder(r).Decode(&answer); err != nil {
		syscall.Kill(id.PID, syscall.SIGKILL)
		collect(id.PID)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return id, fmt.Errorf("%w after %s", errNotReady, readyTimeout)
		}
		said, _ := os.ReadFile(filepath.Join(dir, stderrFile))
		return id, fmt.Errorf("the supervisor ended before it was ready: %s", firstLines(string(said)))
	}
	if answer.Error != "" {
		collect(id.PID)
		if answer.Port {
			return id, fmt.Errorf("%w%s", errPort, strings.TrimPrefix(answer.Error, errPort.Error()))
		}
		return id, fmt.Errorf("%w: %s%s", errDenied, answer.Error, restriction(i))
	}
	return id, nil
}

func firstLines(s string) string {
	if lines := strings.SplitN(strings.TrimSpace(s), "\n", 4); len(lines) > 3 {
		return strings.Join(lines[:3], "; ")
	} else {
		return strings.Join(lines, "; ")
	}
}

// collectEnded collects a process that has just ended or is about to, if it is a child of ours.
func collectEnded(id processID) {
	if start, _ := startTime(id.PID); id.PID > 0 && id.Boot == bootID() && start == id.Start {
		collect(id.PID)
	}
}

// collect waits for an ended child, so that no zombie stays. It returns at once for other processes.
func collect(pid int) {
	for {
		_, err := syscall.Wait4(pid, nil, 0, nil)
		if !errors.Is(err, syscall.EINTR) {
			return
		}
	}
}

// identify takes a PID as /proc has it.
func identify(pid int) processID {
	start, _ := startTime(pid)
	return processID{PID: pid, Start: start, Boot: bootID()}
}

// alive reports whether exactly this process runs.
func alive(id processID) bool {
	if id.PID <= 0 || id.Boot != bootID() {
		return false
	}
	start, ok := startTime(id.PID)
	return ok && start == id.Start
}

// killLeftover kills a process that outlived its supervisor, and its group.
func killLeftover(id processID) {
	if alive(id) {
		syscall.Kill(-id.PID, syscall.SIGKILL)
		syscall.Kill(id.PID, syscall.SIGKILL)
	}
}

// lookPath finds a command by the container's own PATH, in the root and directory of the calling thread.
func lookPath(name string, env []string) (string, error) {
	if strings.Contains(name, "/") {
		return name, nil
	}
	path := defaultPath
	for _, kv := range env {
		if v, ok := strings.CutPrefix(kv, "PATH="); ok {
			path = v
		}
	}
	for _, dir := range filepath.SplitList(path) {
		if dir == "" {
			dir = "."
		}
		file := filepath.Join(dir, name)
		if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() && info.Mode().Perm()&0o111 != 0 {
			if !strings.Contains(file, "/") {
				file = "./" + file
			}
			return file, nil
		}
	}
	return "", fmt.Errorf("%w (%s)", exec.ErrNotFound, path)
}

// waitForExit waits for the process, notes its exit code and CPU time, and returns its resource usage.
func (p *launched) waitForExit() *unix.Rusage {
	var ws unix.WaitStatus
	var ru unix.Rusage
	_, err := unix.Wait4(p.pid, &ws, 0, &ru)
	for errors.Is(err, unix.EINTR) {
		_, err = unix.Wait4(p.pid, &ws, 0, &ru)
	}
	switch {
	case err != nil:
		p.code = 255
	case ws.Signaled():
		p.code = 128 + int(ws.Signal())
	default:
		p.code = ws.ExitStatus()
	}
	p.cpu = uint64(ru.Utime.Nano() + ru.Stime.Nano())
	return &ru
}

// signal signals the process group of a process.
func (h *host) signal(p *launched, sig syscall.Signal) {
	if !p.exited() {
		_ = syscall.Kill(-p.pid, sig)
	}
}

// signal sends a signal to this process alone. The default is SIGTERM.
func (p *launched) signal(s runtimeapi.Signal) {
	if !p.exited() {
		_ = syscall.Kill(p.pid, cmp.Or(signalNumber(s), syscall.SIGTERM)) // it may have exited since
	}
}

// signalNumber returns 0 for a signal that this system lacks.
func signalNumber(s runtimeapi.Signal) syscall.Signal {
	const firstRealTime = 34 // as in glibc and containerd
	if runtime.GOOS == "linux" && s >= runtimeapi.Signal_SIGNAL_SIGRTMIN && s <= runtimeapi.Signal_SIGNAL_SIGRTMAX {
		return firstRealTime + syscall.Signal(s-runtimeapi.Signal_SIGNAL_SIGRTMIN)
	}
	aliases := map[string]string{"SIGCLD": "SIGCHLD", "SIGIOT": "SIGABRT", "SIGPOLL": "SIGIO"}
	name := strings.TrimPrefix(s.String(), "SIGNAL_")
	return unix.SignalNum(cmp.Or(aliases[name], name))
}

// stopSignal is the signal that asks a container to end. Those nobody stops a program with count as the default.
func stopSignal(s runtimeapi.Signal) syscall.Signal {
	switch s {
	case runtimeapi.Signal_SIGNAL_SIGINT:
		return syscall.SIGINT
	case runtimeapi.Signal_SIGNAL_SIGQUIT:
		return syscall.SIGQUIT
	case runtimeapi.Signal_SIGNAL_SIGHUP:
		return syscall.SIGHUP
	case runtimeapi.Signal_SIGNAL_SIGKILL:
		return syscall.SIGKILL
	case runtimeapi.Signal_SIGNAL_SIGUSR1:
		return syscall.SIGUSR1
	case runtimeapi.Signal_SIGNAL_SIGUSR2:
		return syscall.SIGUSR2
	case runtimeapi.Signal_SIGNAL_SIGWINCH:
		return syscall.SIGWINCH
	default:
		return syscall.SIGTERM
	}
}
