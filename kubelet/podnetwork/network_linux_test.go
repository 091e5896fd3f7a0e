package podnetwork_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"go.uber.org/goleak"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/kubelet/podnetwork"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

// otherMachine marks the process whose network is the second machine's.
const otherMachine = "KEELSON_PODNETWORK_MACHINE"

func TestMain(m *testing.M) {
	if os.Getenv(otherMachine) != "" {
		in := bufio.NewReader(os.Stdin)
		_, _ = in.ReadString('\n') // the interface has arrived
		if err := machine("eth1", "10.99.0.2/24", "10.244.1.1/24"); err != nil {
			fmt.Println(err)
			os.Exit(1)
		}
		fmt.Println("ready")
		_, _ = io.Copy(io.Discard, in) // until the test ends
		return
	}
	goleak.VerifyTestMain(m)
}

// machine gives this process's network an address on an interface, and a pod address.
func machine(name, address, pod string) error {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return err
	}
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		return err
	}
	for _, to := range []struct {
		link    netlink.Link
		address string
	}{{link, address}, {lo, pod}} {
		a, err := netlink.ParseAddr(to.address)
		if err == nil {
			err = errors.Join(netlink.AddrAdd(to.link, a), netlink.LinkSetUp(to.link))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// TestPodsOfTheOtherMachine reaches a pod's address on another machine, which is a network namespace.
func TestPodsOfTheOtherMachine(t *testing.T) {
	proxytest.InNamespace(t, func(t *testing.T) {
		needRouter(t)
		dir := t.TempDir()
		network, err := podnetwork.New(podnetwork.Config{CNIDir: dir})
		require.NoError(t, err)
		exe, err := os.Executable()
		require.NoError(t, err)
		other := exec.CommandContext(t.Context(), exe)
		other.Env = append(os.Environ(), otherMachine+"=1")
		other.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
		in, err := other.StdinPipe()
		require.NoError(t, err)
		out, err := other.StdoutPipe()
		require.NoError(t, err)
		require.NoError(t, other.Start())
		defer func() {
			require.NoError(t, in.Close())
			require.NoError(t, other.Wait())
		}()
		require.NoError(t, netlink.LinkAdd(&netlink.Veth{
			LinkAttrs: netlink.LinkAttrs{Name: "eth0"}, PeerName: "eth1", PeerNamespace: netlink.NsPid(other.Process.Pid),
		}))
		_, err = io.WriteString(in, "\n")
		require.NoError(t, err)
		require.NoError(t, machine("eth0", "10.99.0.1/24", "10.244.0.1/24"))
		line, err := bufio.NewReader(out).ReadString('\n')
		require.NoError(t, err, line)
		require.Equal(t, "ready\n", line)

		// Nothing listens there, so a refused connection shows that the address is reachable.
		reach := func() error {
			conn, err := net.DialTimeout("tcp", "10.244.1.1:9", 5*time.Second)
			if err == nil {
				err = conn.Close()
			}
			return err
		}
		require.ErrorIs(t, reach(), syscall.ENETUNREACH)
		cp := controllertest.New(t)
		for i, name := range []string{"one", "two"} {
			n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}
			n.Spec.PodCIDRs = []string{fmt.Sprintf("10.244.%d.0/24", i)}
			n.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: fmt.Sprintf("10.99.0.%d", i+1)}}
			controllertest.Create(cp, kind.Node, n)
		}
		routes, done := make(chan netlink.RouteUpdate), make(chan struct{})
		require.NoError(t, netlink.RouteSubscribe(routes, done))
		defer func() {
			close(done)
			for range routes { // it may be about to send one, and exits after that
			}
		}()
		changed := func(what uint16) {
			for r := range routes {
				if r.Type == what && r.Dst.String() == "10.244.1.0/24" {
					return
				}
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- network.Run(ctx, cp.Client, "one") }()
		changed(unix.RTM_NEWROUTE)
		require.ErrorIs(t, reach(), syscall.ECONNREFUSED)
		require.FileExists(t, filepath.Join(dir, "10-keelson.conflist"))

		controllertest.Delete(cp, kind.Node, "", "two")
		changed(unix.RTM_DELROUTE)
		require.ErrorIs(t, reach(), syscall.ENETUNREACH, "its node has left")
		cancel()
		require.NoError(t, <-ended)
		require.NoError(t, network.Remove(t.Context()))
		require.NoFileExists(t, filepath.Join(dir, "10-keelson.conflist"))
	})
}
