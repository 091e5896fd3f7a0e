package main

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/runtime/process"
)

// These variables make the test binary run main, or the server of a sandbox.
const (
	asProgram = "KEELSON_TEST_SANDBOXES"
	asSandbox = "KEELSON_TEST_SANDBOX"
)

// The test's own network namespace stands for the internet. It has the servers, and forwards no packets.
const (
	serverIP = "198.51.100.254"
	internet = `echo 0 >/proc/sys/net/ipv4/ip_forward
		ip link add public up address 02:00:00:00:00:01 type bridge; ip address add ` + serverIP + `/24 dev public`
)

func TestMain(m *testing.M) {
	process.Main()
	switch {
	case os.Getenv(asSandbox) != "":
		panic(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), http.HandlerFunc(serveNote)))
	case os.Getenv(asProgram) != "":
		main()
	default:
		os.Exit(m.Run())
	}
}

// serveNote stores the parameter "note", and returns the stored one with the credentials that the request has.
func serveNote(w http.ResponseWriter, r *http.Request) {
	if note := r.FormValue("note"); note != "" {
		if err := os.WriteFile("files/note", []byte(note), 0o600); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}
	note, _ := os.ReadFile("files/note") // there may be none
	fmt.Fprint(w, string(note), r.Header.Get("Authorization"))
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

func (n netns) program(t *testing.T, args ...string) *exec.Cmd {
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := n.command(t, append([]string{self}, args...)...)
	cmd.Stderr = t.Output()
	t.Cleanup(func() { _ = cmd.Wait() })
	return cmd
}

// behindNAT returns a machine whose router has a public address. All such machines have the same address.
func behindNAT(t *testing.T, public string) netns {
	machine, router := newNetns(t), newNetns(t)
	here().shell(t, "ip link add veth%d up master public type veth peer name eth0 netns %[1]d", router)
	router.shell(t, `ip link set eth0 up; ip address add %s/24 dev eth0; echo 1 >/proc/sys/net/ipv4/ip_forward
		ip link add lan up type veth peer name eth0 netns %d; ip address add 192.168.0.1/24 dev lan
		nft 'add table nat; add chain nat out { type nat hook postrouting priority 100; }; add rule nat out oifname eth0 masquerade'`,
		public, machine)
	machine.shell(t, "ip link set lo up; ip link set eth0 up; ip address add 192.168.0.2/24 dev eth0; ip route add default via 192.168.0.1")
	return machine
}
