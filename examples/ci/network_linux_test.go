package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/runtime/process"
)

// asProgram makes the test binary run main.
const asProgram = "KEELSON_TEST_CI"

// The test's own network namespace stands for the internet. It has the load balancer, and forwards no packets.
const (
	balancerIP = "198.51.100.254"
	balancer   = balancerIP + ":6443"
	internet   = `echo 0 >/proc/sys/net/ipv4/ip_forward
		ip link add public up address 02:00:00:00:00:01 type bridge; ip address add ` + balancerIP + `/24 dev public
		ip link add private up address 02:00:00:00:00:02 type bridge; ip address add 10.77.0.254/24 dev private`
)

func TestMain(m *testing.M) {
	process.Main()
	if os.Getenv(asProgram) != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// netns is the ID of a process in a network namespace.
type netns int

func here() netns { return netns(os.Getpid()) }

func newNetns(t *testing.T) netns {
	holder := exec.CommandContext(t.Context(), "sleep", "3600")
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	require.NoError(t, holder.Start())
	t.Cleanup(func() { _ = holder.Wait() })
	return netns(holder.Process.Pid)
}

func (n netns) command(t *testing.T, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), "nsenter", append([]string{fmt.Sprintf("--net=/proc/%d/ns/net", n)}, args...)...)
	cmd.Env, cmd.SysProcAttr = append(os.Environ(), asProgram+"=1"), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

func (n netns) shell(t *testing.T, format string, args ...any) {
	t.Helper()
	out, err := n.command(t, "sh", "-ec", fmt.Sprintf(format, args...)).CombinedOutput()
	require.NoError(t, err, "%s", out)
}

func (n netns) ci(t *testing.T, args ...string) *exec.Cmd {
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := n.command(t, append([]string{self}, args...)...)
	cmd.Stderr = t.Output()
	t.Cleanup(func() { _ = cmd.Wait() })
	return cmd
}

// attach returns a new namespace with an address on a bridge.
func attach(t *testing.T, bridge, address string) netns {
	n := newNetns(t)
	here().shell(t, "ip link add veth%d up master %s type veth peer name eth0 netns %[1]d", n, bridge)
	n.shell(t, "ip link set lo up; ip link set eth0 up; ip address add %s/24 dev eth0", address)
	return n
}

// behindNAT returns a machine and its router. All such machines have the same address.
func behindNAT(t *testing.T, public string) (machine, router netns) {
	machine, router = newNetns(t), attach(t, "public", public)
	router.shell(t, `ip link add lan up type veth peer name eth0 netns %d; ip address add 192.168.0.1/24 dev lan
		ip route add default via %s; echo 1 >/proc/sys/net/ipv4/ip_forward
		nft 'add table nat; add chain nat out { type nat hook postrouting priority 100; }; add rule nat out oifname eth0 masquerade'`,
		machine, balancerIP)
	machine.shell(t, "ip link set lo up; ip link set eth0 up; ip address add 192.168.0.2/24 dev eth0; ip route add default via 192.168.0.1")
	return machine, router
}

// balance passes each connection to the next server that accepts it.
func balance(t *testing.T, servers []string) {
	l, err := net.Listen("tcp", balancer)
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	pipe := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	go func() {
		for next := 0; ; next++ {
			front, err := l.Accept()
			if err != nil {
				return
			}
			for i := range servers {
				if back, err := net.Dial("tcp", servers[(next+i)%len(servers)]); err == nil {
					go pipe(back, front)
					go pipe(front, back)
					break
				}
			}
		}
	}()
}

// startServer waits until a server is ready, and returns the flags for runners that tokenCreate prints.
func startServer(t *testing.T, cmd, tokenCreate *exec.Cmd) []string {
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	_, err = bufio.NewReader(stdout).ReadString('\n')
	require.NoError(t, err)
	flags, err := tokenCreate.Output()
	require.NoError(t, err)
	return strings.Fields(string(flags))
}
