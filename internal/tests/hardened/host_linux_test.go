package hardened

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

const (
	binDir       = "/run/bin"
	hostName     = "unresolvable"
	nobody       = 65534
	noexecScript = "/tmp/script"

	// The host's address is on the interface of its default route. The other one is on an interface that comes first.
	hostAddress  = "192.0.2.10"
	otherAddress = "10.99.0.10"
)

// host is how a machine is set up. The zero value is an ordinary one, except that its name never resolves.
type host struct {
	umask          int
	sysctls        []string // NAME=VALUE below /proc/sys/net
	deniedFamilies []uint32 // as systemd's RestrictAddressFamilies denies them
	noDefaultRoute bool
	noNamespaces   bool   // users other than root can create none
	mountOptions   string // of /tmp, /var/tmp, /dev/shm and /home
	procOptions    string
	home           string // "none", "read-only", or empty for an ordinary one
	openFiles      int
	noNewPrivs     bool
	uid            int
}

// namespaces returns the attributes of the host's first process. When that one exits, the kernel kills all others.
func (h host) namespaces() *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWNS | unix.CLONE_NEWUTS | unix.CLONE_NEWPID,
		Pdeathsig:  syscall.SIGKILL,
	}
	if h.noNamespaces { // the limit belongs to a user namespace
		attr.Cloneflags |= unix.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{Size: nobody + 1}}
		attr.GidMappings, attr.GidMappingsEnableSetgroups = attr.UidMappings, true
	}
	return attr
}

// setUp applies the settings to the namespaces of this process, and makes the binaries in the given directory visible in binDir.
func (h host) setUp(t *testing.T, binaries string) {
	require.Equal(t, 1, os.Getpid(), "only a process in new namespaces may change settings")
	require.NoError(t, unix.Mount("", "/", "", unix.MS_PRIVATE|unix.MS_REC, ""))
	require.NoError(t, unix.Sethostname([]byte(hostName)))
	require.NoError(t, unix.Mount("proc", "/proc", "proc", 0, ""))
	h.setUpNetwork(t)
	if h.noNamespaces {
		ids, err := os.ReadFile("/proc/self/uid_map")
		require.NoError(t, err)
		require.Equal(t, []string{"0", "0", strconv.Itoa(nobody + 1)}, strings.Fields(string(ids)), "not in a new user namespace")
		require.NoError(t, os.WriteFile("/proc/sys/user/max_user_namespaces", []byte("0"), 0))
	}
	h.setUpFiles(t, binaries)
	if h.procOptions != "" {
		require.NoError(t, unix.Mount("", "/proc", "", unix.MS_REMOUNT, h.procOptions))
	}
	if h.umask != 0 {
		unix.Umask(h.umask)
	}
}

func (h host) setUpNetwork(t *testing.T) {
	script := `ip link set lo up
		ip link add inner type veth peer name outer
		ip address add ` + hostAddress + `/24 dev inner
		ip link set inner up
		ip link set outer up`
	if !h.noDefaultRoute {
		script += "\nip address add " + otherAddress + "/24 dev outer\nip route add default via 192.0.2.1"
	}
	shell(t, script)
	for _, setting := range h.sysctls {
		name, value, _ := strings.Cut(setting, "=")
		err := os.WriteFile(filepath.Join("/proc/sys/net", name), []byte(value), 0)
		if !os.IsNotExist(err) || !strings.HasPrefix(name, "ipv6/") { // the kernel may have no IPv6 at all
			require.NoError(t, err)
		}
	}
}

func (h host) setUpFiles(t *testing.T, binaries string) {
	kubectl, err := exec.LookPath("kubectl")
	require.NoError(t, err)
	shell(t, `umask 022
		mount -t tmpfs -o mode=755 tmpfs /run
		mkdir `+binDir+`
		for file in "$1"/* "$2"; do
			touch "`+binDir+`/${file##*/}"
			mount --bind "$file" "`+binDir+`/${file##*/}"
		done
		printf '127.0.0.1 localhost\n192.0.2.77 printer\n' >/run/hosts
		mount --bind /run/hosts /etc/hosts
		echo 'nameserver 127.0.0.1' >/run/resolv.conf
		[ ! -e /etc/resolv.conf ] || mount --bind /run/resolv.conf /etc/resolv.conf
		for dir in /tmp /var/tmp /dev/shm /home; do mount -t tmpfs -o "mode=1777,$3" tmpfs $dir; done`, binaries, kubectl, h.mountOptions)
	shell(t, "umask 022; echo '#!/bin/sh' >$1; chmod +x $1", noexecScript)
	require.NoError(t, os.Mkdir("/home/user", 0o700))
	require.NoError(t, os.Chown("/home/user", h.uid, h.uid))
	if h.home == "read-only" {
		shell(t, "mount -o remount,bind,ro /home")
	}
}

func shell(t *testing.T, script string, args ...string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "sh", append([]string{"-ec", script, "sh"}, args...)...).CombinedOutput()
	require.NoError(t, err, "%s\n%s", script, out)
}

// command returns a command for one of the binaries, which start then runs.
func (h host) command(t *testing.T, name string, args ...string) *exec.Cmd {
	line := append([]string{filepath.Join(binDir, name)}, args...)
	if h.openFiles != 0 {
		line = append([]string{"prlimit", "--nofile=" + strconv.Itoa(h.openFiles)}, line...)
	}
	cmd := exec.CommandContext(t.Context(), line[0], line[1:]...)
	cmd.Dir = "/"
	cmd.Env = []string{"PATH=/usr/local/bin:/usr/bin:/bin"}
	if h.home != "none" {
		cmd.Env = append(cmd.Env, "HOME=/home/user")
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(h.uid), Gid: uint32(h.uid)}}
	return cmd
}

// start starts a command from a thread that has the restrictions of a service.
func (h host) start(cmd *exec.Cmd) error {
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the restrictions cannot be undone
		err := h.restrictThread()
		if err == nil {
			err = cmd.Start()
		}
		started <- err
	}()
	return <-started
}

func (h host) restrictThread() error {
	if h.noNewPrivs {
		if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
			return err
		}
	}
	for _, family := range h.deniedFamilies {
		const callOffset, argumentOffset = 0, 16 // in struct seccomp_data, on a little-endian machine
		filter := []unix.SockFilter{
			{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: callOffset},
			{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_SOCKET, Jf: 3},
			{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: argumentOffset},
			{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: family, Jf: 1},
			{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EAFNOSUPPORT)},
			{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		}
		program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
		_, _, errno := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(program)))
		if errno != 0 {
			return errno
		}
	}
	return nil
}
