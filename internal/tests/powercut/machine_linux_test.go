package powercut_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

const (
	// initEnv makes the test binary the init process of a machine. Its value is the mount options of the disk.
	initEnv = "KEELSON_POWERCUT_INIT"

	// ext4Shutdown is EXT4_IOC_SHUTDOWN, _IOR('X', 125, __u32), with this architecture's direction bits.
	ext4Shutdown   = unix.FS_IOC_GETFLAGS&(7<<29) | 4<<16 | 'X'<<8 | 125
	ext4NoLogFlush = 2

	// patience bounds every wait.
	patience = 3 * time.Minute
)

func TestMain(m *testing.M) {
	if options := os.Getenv(initEnv); options != "" {
		fmt.Fprintln(os.Stderr, "init:", runInit(options, os.Args[1:]))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// runInit sets up the namespaces, reports that on descriptor 3, and runs the command.
func runInit(options string, command []string) error {
	syscall.CloseOnExec(3)
	if err := unix.Mount("proc", "/proc", "proc", 0, ""); err != nil {
		return fmt.Errorf("mount /proc: %w", err)
	}
	if err := loopbackUp(); err != nil {
		return fmt.Errorf("set lo up: %w", err)
	}
	if out, err := exec.Command("mount", "-t", "ext4", "-o", "loop,"+options, "image", "disk").CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	if _, err := unix.Write(3, []byte{1}); err != nil {
		return err
	}
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return errors.Join(errors.New("the program exited"), cmd.Run())
}

func loopbackUp() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	request, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, request)
}

// machine is a disk, and the processes that run on it while the power is on. The disk is mounted only in the machine's own
// namespace, so nothing stays mounted however the test ends.
type machine struct {
	t      *testing.T
	dir    string // holds the image, and what is outside the machine and unaffected by cuts
	boots  int
	booted time.Time // when the last boot began

	init   *exec.Cmd     // nil while the power is off
	exited chan struct{} // closed when all processes are gone
}

// newMachine formats a disk, or skips the test if this host cannot run a machine.
func newMachine(t *testing.T) *machine {
	if os.Geteuid() != 0 {
		t.Skip("mounting a loop image needs root")
	}
	if _, err := exec.LookPath("mkfs.ext4"); err != nil {
		t.Skip(err)
	}
	dir, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	m := &machine{t: t, dir: dir}
	require.NoError(t, os.Mkdir(m.path("disk"), 0o755))
	require.NoError(t, os.WriteFile(m.path("image"), nil, 0o600))
	require.NoError(t, os.Truncate(m.path("image"), 2<<30))
	out, err := exec.Command("mkfs.ext4", "-q", m.path("image")).CombinedOutput()
	require.NoError(t, err, "%s", out)
	t.Cleanup(m.kill)
	if err := m.boot("defaults", "true"); err != nil {
		t.Skipf("this host allows no namespaces or loop devices: %v", err)
	}
	m.kill()
	return m
}

func (m *machine) path(name string) string { return filepath.Join(m.dir, name) }

// onDisk is the path by which the test reaches a file on the running machine's disk.
func (m *machine) onDisk(name string) string {
	return filepath.Join("/proc", strconv.Itoa(m.init.Process.Pid), "root", m.path("disk"), name)
}

// boot mounts the disk and starts the command. The file "boot" holds the number of this boot.
func (m *machine) boot(options string, command ...string) error {
	m.boots, m.booted = m.boots+1, time.Now()
	require.NoError(m.t, os.WriteFile(m.path("boot"), []byte(strconv.Itoa(m.boots)), 0o644))
	console, err := os.OpenFile(m.path("console"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	require.NoError(m.t, err)
	defer func() { _ = console.Close() }()
	fmt.Fprintf(console, "--- boot %d with %s\n", m.boots, options)
	mounted, report, err := os.Pipe()
	require.NoError(m.t, err)
	defer func() { _ = mounted.Close() }()

	cmd := exec.Command("/proc/self/exe", command...)
	cmd.Dir, cmd.Env = m.dir, append(os.Environ(), initEnv+"="+options)
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = console, console, []*os.File{report}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWPID | unix.CLONE_NEWNET, Unshareflags: unix.CLONE_NEWNS, Pdeathsig: unix.SIGKILL}
	started, exited := make(chan error), make(chan struct{})
	go func() {
		defer close(exited)
		runtime.LockOSThread() // Pdeathsig is sent when this thread ends
		err := cmd.Start()
		if started <- err; err == nil {
			_ = cmd.Wait()
		}
	}()
	if err := errors.Join(<-started, report.Close()); err != nil {
		return err
	}
	m.init, m.exited = cmd, exited
	if _, err := mounted.Read(make([]byte, 1)); err != nil {
		return errors.New(m.console())
	}
	return nil
}

// cut cuts the power: nothing reaches the disk any more, and all processes die. With commit, an unrelated program has just
// synced a file, which commits everyone's metadata to the journal but not their data.
func (m *machine) cut(commit bool) {
	m.requireRunning()
	if commit {
		f, err := os.Create(m.onDisk("unrelated"))
		require.NoError(m.t, err)
		_, err = f.WriteString("data")
		require.NoError(m.t, errors.Join(err, f.Sync(), f.Close()))
	}
	disk, err := os.Open(m.onDisk("."))
	require.NoError(m.t, err)
	require.NoError(m.t, errors.Join(unix.IoctlSetPointerInt(int(disk.Fd()), ext4Shutdown, ext4NoLogFlush), disk.Close()))
	m.kill()
}

// kill ends the PID namespace and waits until the kernel has released the image, so that the next mount replays the journal.
func (m *machine) kill() {
	if m.init == nil {
		return
	}
	_ = m.init.Process.Kill() // it may have exited
	<-m.exited
	m.init = nil
	require.Eventually(m.t, func() bool {
		devices, _ := filepath.Glob("/sys/block/loop*/loop/backing_file")
		for _, device := range devices {
			if file, _ := os.ReadFile(device); strings.TrimSpace(string(file)) == m.path("image") {
				return false
			}
		}
		return true
	}, patience, 5*time.Millisecond, "the loop device is still attached")
}

func (m *machine) requireRunning() {
	m.t.Helper()
	select {
	case <-m.exited:
		m.t.Fatal("the program exited by itself")
	default:
	}
}

// console returns the end of what the machine has printed.
func (m *machine) console() string {
	text, err := os.ReadFile(m.path("console"))
	require.NoError(m.t, err)
	return string(text[max(0, len(text)-8<<10):])
}

// dialer returns a function that connects inside the network namespace of the current boot.
func (m *machine) dialer() func(ctx context.Context, network, address string) (net.Conn, error) {
	namespace := "/proc/" + strconv.Itoa(m.init.Process.Pid) + "/ns/net"
	return func(ctx context.Context, network, address string) (conn net.Conn, err error) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			runtime.LockOSThread() // never unlocked: the thread ends with the goroutine
			var ns *os.File
			if ns, err = os.Open(namespace); err != nil {
				return
			}
			defer func() { _ = ns.Close() }()
			if err = unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET); err == nil {
				conn, err = new(net.Dialer).DialContext(ctx, network, address)
			}
		}()
		<-done
		return conn, err
	}
}

// The other test means nothing unless a cut really loses what was not synced.
func TestCutLosesUnsyncedData(t *testing.T) {
	m := newMachine(t)
	require.NoError(t, m.boot("commit=300", "sleep", "1000"))
	require.NoError(t, os.WriteFile(m.onDisk("unsynced"), []byte("data"), 0o600))
	m.cut(true)
	require.NoError(t, m.boot("commit=300", "sleep", "1000"))
	for name, want := range map[string]string{"unsynced": "", "unrelated": "data"} {
		got, err := os.ReadFile(m.onDisk(name))
		require.NoError(t, err)
		require.Equal(t, want, string(got), name)
	}
	require.NoError(t, os.WriteFile(m.onDisk("uncommitted"), []byte("data"), 0o600))
	m.cut(false)
	require.NoError(t, m.boot("defaults", "sleep", "1000"))
	require.NoFileExists(t, m.onDisk("uncommitted"))
}
