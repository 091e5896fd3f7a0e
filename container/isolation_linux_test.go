package container_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/keelson-dev/keelson/agent"
	"github.com/keelson-dev/keelson/container"
	"github.com/keelson-dev/keelson/container/internal/sandbox"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	kruntime "github.com/keelson-dev/keelson/runtime"
)

// TestIsolationOnContainerd joins containerd's network namespace, which is the machine, with one that stands for the rest of the world.
func TestIsolationOnContainerd(t *testing.T) {
	endpoint := needContainerd(t)
	testenv.Need(t, "the network namespace of .ci/containerd", "sh", "-c", "ip netns identify | grep keelson-")
	testenv.NeedNftables(t)
	world := newWorld(t)
	var outer, other string
	require.NoError(t, world.Enter(func() error {
		outer, other = listenOnAll(t), listenOnAll(t)
		return nil
	}))
	local := listenOnAll(t)

	s := newRealSite(t, endpoint)
	s.start("")
	spec := outliving(s.script("echo hello >file; httpd -p 81; httpd -p 82; exec httpd -f -p 80"))
	spec.Needs.Ports = []agent.Port{{Name: "web", Private: true}, {Name: "public"}}
	spec.Container.Dir, spec.Container.Ports, spec.Container.Startup.Port = ".", map[string]int{"web": 80, "public": 81}, 80
	s.submit("open", spec)
	spec.Container.Network, spec.Container.Egress = container.IsolatedNetwork, []string{"192.168.77.1" + other}
	s.submit("j", spec)
	s.submit("peer", spec)
	open, openIP := s.routedNetwork("open")
	isolated, isolatedIP := s.routedNetwork("j")
	peer, peerIP := s.routedNetwork("peer")
	guard, peerGuard := guardOf(t, isolated), guardOf(t, peer)
	s.requireServes("j")
	require.Len(t, strings.Split(s.inside("j", "cat /etc/hosts"), "\n"), 3, "localhost twice, and its own name")
	require.Contains(t, s.inside("j", "arping -c 1 -I eth0 10.88.0.1; true"), "not permitted", "root has no raw sockets")
	fetch := "wget -qO- http://" + peerIP + ":81/file; true"
	require.Equal(t, "hello", s.inside("open", fetch))
	require.Contains(t, s.inside("j", fetch), "refused")

	s.kill() // the rules need no agent
	for _, c := range []struct {
		what, address  string
		open, isolated bool // whether it can be reached from each
	}{
		{"the internet", "203.0.113.1" + outer, true, true},
		{"a private network", "192.168.77.1" + outer, true, false},
		{"its Egress", "192.168.77.1" + other, true, true},
		{"the machine's subnet", "198.51.100.1" + outer, true, false},
		{"the machine's public address", "198.51.100.2" + local, true, false},
		{"the machine's bridge", "10.88.0.1" + local, true, false},
		{"the machine's bridge by IPv6", "[fd00:88::1]" + local, true, false},
		{"a container that is not isolated", openIP + ":80", true, false},
		{"a published port", peerIP + ":81", true, false},
		{"a private port", peerIP + ":80", false, false},
		{"an undeclared port", peerIP + ":82", false, false},
		{"itself", isolatedIP + ":80", false, true},
	} {
		require.Equal(t, c.open, sends(open, "tcp", c.address), "from the open container to %s", c.what)
		require.Equal(t, c.isolated, sends(isolated, "tcp", c.address), "from the isolated container to %s", c.what)
		require.Equal(t, c.isolated, sends(isolated, "udp", c.address), "a datagram from the isolated container to %s", c.what)
	}
	_, err := net.Dial("tcp", isolatedIP+":80")
	require.ErrorIs(t, err, syscall.ECONNREFUSED, "from the machine to a private port")

	require.NoError(t, shell("ip route add local 192.0.2.3 dev world"))
	requireOvertaken(t, isolated, open, "192.0.2.3")

	// An earlier release has no rules on the machine, and others in the container.
	require.NoError(t, shell("nft delete table inet keelson-isolation; nsenter --net=%q nft flush ruleset", isolated))
	s.start("")
	s.requireServes("j")
	require.False(t, sends(isolated, "udp", "192.0.2.3"+local), "after the adoption")
	require.True(t, guard.Installed())
	require.NoError(t, shell("nft delete table inet keelson-isolation"))
	require.False(t, sends(isolated, "udp", "192.0.2.3"+local), "after a reload of the machine's firewall")
	s.awaitGuard(guard, true)
	s.awaitGuard(peerGuard, true)
	s.cancel("peer")
	s.awaitGuard(peerGuard, false)

	require.NoError(t, shell("ip address add 192.0.2.2/32 dev world"))
	requireOvertaken(t, isolated, open, "192.0.2.2")
	require.True(t, sends(open, "tcp", "192.0.2.2"+local))
	s.eventually(func() any {
		if sends(isolated, "udp", "192.0.2.2"+local) {
			return "the machine's new address can be reached"
		}
		return nil
	})
	require.EqualValues(t, 1, s.status("j").Starts)

	tethered := spec
	tethered.Container.Outlives, tethered.Needs.Policy.MaxStarts = false, 1
	s.submit("tethered", tethered)
	leftover, _ := s.routedNetwork("tethered")
	leftoverGuard := guardOf(t, leftover)
	require.True(t, leftoverGuard.Installed())
	s.kill()
	s.start("")
	s.awaitGuard(leftoverGuard, false)

	s.stop()
	path := os.Getenv("PATH")
	t.Setenv("PATH", t.TempDir())
	s.start("")
	t.Setenv("PATH", path)
	s.submit("without-nft", spec)
	require.Contains(t, s.await("without-nft", agent.UnitStatus.Ended).Message, "cannot isolate the container's network: that needs nftables")
}

func TestProcessesAreNotIsolated(t *testing.T) {
	s := newRealSite(t, "")
	s.start("")
	spec := s.script("true")
	spec.Container.Network = container.IsolatedNetwork
	s.submit("j", spec)
	require.Contains(t, s.await("j", agent.UnitStatus.Ended).Message, "needs a network of its own")
}

func newWorld(t *testing.T) sandbox.Network {
	holder := exec.Command("sleep", "3600")
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	require.NoError(t, holder.Start())
	t.Cleanup(func() {
		_ = shell("ip link delete world; ip address delete fd00:88::1/64 dev pods") // the test may have failed before it added them
		require.NoError(t, holder.Process.Kill())
		_ = holder.Wait()
	})
	require.NoError(t, shell(`ip link add world up type veth peer name eth0 netns %d; ip address add 198.51.100.2/24 dev world
		nsenter --net --target %[1]d sh -ec 'ip link set lo up; ip link set eth0 up
			for a in 198.51.100.1/24 203.0.113.1 192.168.77.1; do ip address add $a dev eth0; done; ip route add default via 198.51.100.2'
		for a in 203.0.113.1 192.168.77.1; do ip route add $a via 198.51.100.1; done`, holder.Process.Pid))
	return sandbox.Network(fmt.Sprintf("/proc/%d/ns/net", holder.Process.Pid))
}

// listenOnAll returns a colon and the port.
func listenOnAll(t *testing.T) string {
	l, err := net.Listen("tcp", ":0")
	if err != nil {
		t.Error(err)
		return ""
	}
	t.Cleanup(func() { _ = l.Close() })
	return ":" + strconv.Itoa(l.Addr().(*net.TCPAddr).Port)
}

// routedNetwork waits for a unit, and gives it the default route and the IPv6 address that the test's CNI configuration lacks.
func (s *site) routedNetwork(name string) (network sandbox.Network, ip string) {
	status := s.await(name, func(now agent.UnitStatus) bool { return now.Available() || now.Ended() })
	require.True(s.t, status.Available(), status.Message)
	s.machine.(*realMachine).eachSandbox(func(rt kruntime.Runtime, id string) {
		response, err := rt.PodSandboxStatus(s.t.Context(), id, true)
		if err == nil && response.Status.Metadata.Name == name { // others may be starting
			network, ip = sandbox.ParseInfo(response.Info).Network, response.Status.Network.Ip
		}
	})
	require.NoError(s.t, shell(`ip address replace fd00:88::1/64 dev pods nodad
		nsenter --net=%q sh -ec 'ip route replace default via 10.88.0.1; ip address add fd00:88::%s/64 dev eth0 nodad'`, network, ip))
	return network, ip
}

func guardOf(t *testing.T, n sandbox.Network) sandbox.Guard {
	guard, err := sandbox.NewGuard(n)
	require.NoError(t, err)
	require.Len(t, guard.MACs, 1)
	return guard
}

func (s *site) awaitGuard(guard sandbox.Guard, installed bool) {
	s.t.Helper()
	s.eventually(func() any {
		if guard.Installed() != installed {
			return fmt.Sprintf("the guard %v is installed: %t", guard, !installed)
		}
		return nil
	})
}

// requireOvertaken checks that the machine receives a datagram from open, and not an earlier one from isolated.
func requireOvertaken(t *testing.T, isolated, open sandbox.Network, ip string) {
	server, err := net.ListenUDP("udp", nil)
	require.NoError(t, err)
	defer func() { _ = server.Close() }()
	send := func(from sandbox.Network, text string) error {
		return from.Enter(func() error {
			conn, err := net.DialUDP("udp", nil, &net.UDPAddr{IP: net.ParseIP(ip), Port: server.LocalAddr().(*net.UDPAddr).Port})
			if err != nil {
				return err
			}
			defer func() { _ = conn.Close() }()
			_, err = conn.Write([]byte(text))
			return err
		})
	}
	_ = send(isolated, "isolated") // only the arrival counts
	require.NoError(t, send(open, "open"))
	require.NoError(t, server.SetDeadline(time.Now().Add(time.Minute)))
	received := make([]byte, 10)
	n, err := server.Read(received)
	require.NoError(t, err)
	require.Equal(t, "open", string(received[:n]))
}

// sends reports whether a connection is accepted, or a datagram leaves.
func sends(from sandbox.Network, protocol, address string) bool {
	return from.Enter(func() error {
		conn, err := net.DialTimeout(protocol, address, 20*time.Second)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }()
		_, err = conn.Write([]byte("\n"))
		return err
	}) == nil
}
