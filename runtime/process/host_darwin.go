package process

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"syscall"

	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/host/childenv"
)

// defaultPath is searched for the command of a container that sets no PATH.
const defaultPath = "/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin"

// host starts and ends the processes of one pod: process groups are all there is to hold them together.
type host struct {
	dir       string
	isolation isolation
}

func isolations() []isolation { return []isolation{{}} }

func supervisorAttr(isolation) *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

func supervisorPath() (string, error) { return os.Executable() }

func newHost(dir string, i isolation, own bool, hostname string) (*host, error) {
	return &host{dir: dir, isolation: i}, nil
}

func (h *host) start(l *launch) (*launched, error) {
	path, err := lookPath(l.Args[0], l.Env)
	if err != nil {
		return nil, &launchError{reason: "find command " + l.Args[0], err: err}
	}
	dir := l.Dir
	if dir == "" {
		dir = "/"
	}
	attr := &syscall.ProcAttr{
		Dir: dir,
		Env: append(l.Env[:len(l.Env):len(l.Env)], markerEnv+"="+l.Container),
		Sys: &syscall.SysProcAttr{Setsid: true, Setctty: l.TTY},
	}
	for _, f := range l.Files {
		attr.Files = append(attr.Files, f.Fd())
	}
	if c := l.Credential; c != nil {
		attr.Sys.Credential = &syscall.Credential{Uid: c.UID, Gid: c.GID, Groups: c.Groups}
	}
	pid, err := syscall.ForkExec(path, l.Args, attr)
	if err != nil {
		return nil, &launchError{reason: "execute " + l.Args[0], err: childenv.Explain(err, l.Args, attr.Env)}
	}
	p := &launched{pid: pid, done: make(chan struct{}), id: h.identify(pid)}
	go func() {
		ru := p.waitForExit()
		p.peakMemory = ru.Maxrss
		close(p.done)
	}()
	return p, nil
}

func (h *host) identify(pid int) processID { return identify(pid) }

func (h *host) signalAll(_ string, main *launched, sig syscall.Signal) bool {
	return syscall.Kill(-main.pid, sig) == nil
}

func (h *host) killAll(container string, main *launched, only bool) {
	if main != nil {
		syscall.Kill(-main.pid, syscall.SIGKILL)
	}
}

func (h *host) usage(container string, main *launched) usage { return usage{} }

func openTerminal() (master, slave *os.File, err error) {
	return nil, nil, errors.New("terminals are not supported on darwin")
}

func resizeTerminal(*os.File, uint16, uint16) error { return nil }

func bootID() string { return "" }

// socketPath returns a path to the socket in dir that fits a socket address, and what to call when it has been used.
func socketPath(dir string) (string, func(), error) {
	path := filepath.Join(dir, socketFile)
	if len(path) < 100 {
		return path, func() {}, nil
	}
	short, err := os.MkdirTemp("/tmp", "keelson-")
	if err != nil {
		return "", nil, err
	}
	link := filepath.Join(short, "d")
	if err := os.Symlink(dir, link); err != nil {
		_ = files.RemoveAll(short)
		return "", nil, err
	}
	return filepath.Join(link, socketFile), func() { _ = files.RemoveAll(short) }, nil
}

// listeners is not asked here: pods share an address.
func listeners(string, netip.AddrPort) (exact, everywhere bool) { return false, false }
