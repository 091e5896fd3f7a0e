package proxytest

import (
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// Neighbour simulates another machine on the test's network. It is a separate network namespace, connected to the
// test's namespace by a veth pair.
type Neighbour struct {
	Addr netip.Addr
	fd   int // of its network namespace
}

// NewNeighbour creates a Neighbour. It must be called inside [InNamespace]. The test's end of the veth pair gets the
// address near, which is also the Neighbour's default gateway, and the Neighbour's end gets far. The namespace exists
// until the test process exits. The test is skipped if the ip command is not installed or the namespace cannot be set
// up.
func NewNeighbour(t *testing.T, near, far netip.Prefix) *Neighbour {
	t.Helper()
	n := &Neighbour{Addr: far.Addr(), fd: -1}
	err := onThread(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		var err error
		n.fd, err = unix.Open("/proc/thread-self/ns/net", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		return err
	})
	if err != nil {
		t.Skipf("skipped: make a second network namespace: %v", err)
	}
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skipf("skipped: %v", err)
	}
	name := fmt.Sprintf("cable%d", n.fd)
	ip(t, "link", "add", name, "type", "veth", "peer", "name", "eth0", "netns", fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), n.fd))
	ip(t, "addr", "add", near.String(), "dev", name)
	ip(t, "link", "set", name, "up")
	n.Do(t, func() {
		ip(t, "link", "set", "lo", "up")
		ip(t, "addr", "add", far.String(), "dev", "eth0")
		ip(t, "link", "set", "eth0", "up")
		ip(t, "route", "add", "default", "via", near.Addr().String())
	})
	for name, value := range map[string]string{"ip_forward": "1", "icmp_ratelimit": "0"} { // send an ICMP error for every rejected packet
		if err := os.WriteFile("/proc/sys/net/ipv4/"+name, []byte(value), 0); err != nil {
			t.Skipf("skipped: %v", err)
		}
	}
	return n
}

func ip(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "ip", args...).CombinedOutput(); err != nil {
		t.Errorf("ip %s: %v: %s", strings.Join(args, " "), err, out)
	}
}

// Do runs f in the Neighbour's network namespace, so that the sockets f opens and the processes it starts belong to
// that namespace. This does not extend to other goroutines, including those that f starts.
func (n *Neighbour) Do(t *testing.T, f func()) {
	t.Helper()
	if err := onThread(func() error {
		if err := unix.Setns(n.fd, unix.CLONE_NEWNET); err != nil {
			return err
		}
		f()
		return nil
	}); err != nil {
		t.Fatalf("enter the neighbour's network namespace: %v", err)
	}
}

// onThread runs f on a thread that exits with it, so that any changes to the thread are discarded.
func onThread(f func() error) error {
	done := make(chan error, 1)
	go func() {
		defer close(done) // also when f ends the goroutine, as a failed test does
		runtime.LockOSThread()
		done <- f()
	}()
	return <-done
}
