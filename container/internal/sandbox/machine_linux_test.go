package sandbox

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

const (
	thisMachine Network = "" // the namespace of the test's process

	serverPort    = 8000 // the default of a packet, which the isolated sandbox also publishes
	publishedPort = 9000 // the machine forwards it to serverPort of the peer
)

// machine is a network namespace with three sandboxes on a bridge, and a link to a namespace that stands for the internet.
type machine struct {
	t                           *testing.T
	world, isolated, open, peer Network
	sourcePort                  int // each packet gets its own, which identifies it
}

// onMachine runs a test in a process whose network namespace is the machine. No packet can leave the test's namespaces.
func onMachine(t *testing.T, test func(*machine)) {
	proxytest.InNamespace(t, func(t *testing.T) {
		testenv.NeedNftables(t)
		testenv.Need(t, "iproute2 and IPv6", "ip", "-6", "route", "get", "::1")
		m := &machine{t: t, sourcePort: 10000}
		m.run(thisMachine, `cd /proc/sys/net; echo 0 >ipv6/conf/default/accept_dad
			echo 1 >ipv4/ip_forward; echo 1 >ipv6/conf/all/forwarding; echo 0 >ipv4/conf/all/rp_filter; echo 0 >ipv4/conf/default/rp_filter
			ip link add pods up address 02:00:00:00:00:01 type bridge mcast_snooping 0
			for a in 10.88.0.1/24 2001:db8:88::1/64 fe80::1/64; do ip address add $a dev pods; done
			echo 1 >ipv4/conf/pods/route_localnet`) // as the CNI plugin portmap does
		m.world = m.connect("wan", "198.51.100.1/24 2001:db8:1::1/64", "198.51.100.2 2001:db8:1::2")
		m.run(thisMachine, `for a in 198.51.100.2/24 2001:db8:1::2/64; do ip address add $a dev wan; done
			for a in 198.51.100.1 2001:db8:1::1; do ip route add default via $a; done`)
		m.run(m.world, `for a in 203.0.113.1 192.168.77.1 192.168.77.2 2001:db8:9::1 fd00::1 64:ff9b::203.0.113.1 64:ff9b::192.168.77.1
			do ip address add $a dev eth0; done`)
		m.isolated = m.connect("isolated", "10.88.0.2/24 2001:db8:88::2/64", "10.88.0.1 2001:db8:88::1")
		m.open = m.connect("open", "10.88.0.3/24 2001:db8:88::3/64", "10.88.0.1 2001:db8:88::1")
		m.peer = m.connect("neighbor", "10.88.0.4/24", "10.88.0.1")
		m.run(thisMachine, "for link in isolated open neighbor; do ip link set $link master pods; done")
		m.publish()
		for _, from := range []Network{m.isolated, m.open} { // so that no later packet waits for ARP or NDP
			m.requireArrives(from, packet{to: "203.0.113.1", at: m.world})
			m.requireArrives(from, packet{to: "2001:db8:9::1", at: m.world})
			m.requireArrives(from, packet{to: "fe80::1"})
		}
		test(m)
	})
}

// connect creates a namespace whose eth0 is the peer of a link of the machine.
func (m *machine) connect(link, addresses, gateways string) Network {
	holder := exec.Command("sleep", "3600")
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	require.NoError(m.t, holder.Start())
	m.t.Cleanup(func() {
		require.NoError(m.t, holder.Process.Kill())
		_ = holder.Wait()
	})
	n := Network(fmt.Sprintf("/proc/%d/ns/net", holder.Process.Pid))
	m.run(n, "echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad")
	m.run(thisMachine, fmt.Sprintf("ip link add %s up type veth peer name eth0 netns %d", link, holder.Process.Pid))
	m.run(n, fmt.Sprintf(`ip link set lo up; ip link set eth0 up
		for a in %s; do ip address add $a dev eth0; done; for a in %s; do ip route add default via $a; done`, addresses, gateways))
	return n
}

// publish forwards publishedPort of all of the machine's addresses, as the CNI plugin portmap does.
func (m *machine) publish() {
	m.run(thisMachine, fmt.Sprintf(`nft 'table ip nat { chain prerouting { type nat hook prerouting priority -100;
		fib daddr type local meta l4proto { tcp, udp } th dport %d dnat to 10.88.0.4:%d; }; }'`, publishedPort, serverPort))
}

func (m *machine) in(n Network, f func() error) {
	m.t.Helper()
	if n == thisMachine {
		require.NoError(m.t, f())
	} else {
		require.NoError(m.t, n.Enter(f))
	}
}

func (m *machine) run(n Network, script string) string {
	m.t.Helper()
	var output []byte
	m.in(n, func() (err error) {
		if output, err = exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", script, err, output)
		}
		return nil
	})
	return string(output)
}

// packet is sent by UDP and by TCP, with socket options that need no privileges.
type packet struct {
	to, from string  // IP addresses; from is optional
	port     int     // 0 means serverPort
	at       Network // where a server listens on serverPort of all addresses
	udpOnly  bool
}

func (p packet) protocols() []int {
	if p.udpOnly {
		return []int{unix.SOCK_DGRAM}
	}
	return []int{unix.SOCK_DGRAM, unix.SOCK_STREAM}
}

func (m *machine) requireArrives(from Network, p packet) {
	m.t.Helper()
	for _, protocol := range p.protocols() {
		require.Equal(m.t, from, m.firstToArrive(p, protocol, from), "%+v", p)
	}
}

// blocks reports whether a packet of the open sandbox overtakes the same of the isolated one, which also proves that there is a path.
func (m *machine) blocks(p packet) bool {
	m.t.Helper()
	for _, protocol := range p.protocols() {
		m.firstToArrive(p, protocol, m.open)
		if m.firstToArrive(p, protocol, m.isolated, m.open) != m.open {
			return false
		}
	}
	return true
}

// firstToArrive sends a packet from each namespace in turn, and returns the one that the server hears from first.
func (m *machine) firstToArrive(p packet, protocol int, senders ...Network) Network {
	m.t.Helper()
	var listener net.Listener
	var conn net.PacketConn
	m.in(p.at, func() (err error) {
		if protocol == unix.SOCK_STREAM {
			listener, err = net.Listen("tcp", ":"+strconv.Itoa(serverPort))
		} else if netip.MustParseAddr(p.to).Unmap().Is4() { // an IPv6 socket gets no IPv4 multicast
			conn, err = net.ListenPacket("udp4", ":"+strconv.Itoa(serverPort))
		} else {
			conn, err = net.ListenPacket("udp6", ":"+strconv.Itoa(serverPort))
		}
		return err
	})
	byPort := map[int]Network{}
	for _, from := range senders {
		defer func(fd int) { _ = unix.Close(fd) }(m.send(from, p, protocol))
		byPort[m.sourcePort] = from
	}
	deadline := time.Now().Add(time.Minute)
	if protocol == unix.SOCK_STREAM {
		defer func() { _ = listener.Close() }()
		require.NoError(m.t, listener.(*net.TCPListener).SetDeadline(deadline))
		accepted, err := listener.Accept()
		require.NoError(m.t, err, "%+v", p)
		require.NoError(m.t, accepted.Close())
		return byPort[accepted.RemoteAddr().(*net.TCPAddr).Port]
	}
	defer func() { _ = conn.Close() }()
	require.NoError(m.t, conn.SetDeadline(deadline))
	_, sender, err := conn.ReadFrom(make([]byte, 1))
	require.NoError(m.t, err, "%+v", p)
	return byPort[sender.(*net.UDPAddr).Port]
}

// send sends a fragmented datagram or begins to connect, and returns the socket.
func (m *machine) send(from Network, p packet, protocol int) (fd int) {
	m.t.Helper()
	to := netip.MustParseAddr(p.to)
	family, source := unix.AF_INET6, cmp.Or(p.from, "::")
	if to.Is4() {
		family, source = unix.AF_INET, cmp.Or(p.from, "0.0.0.0")
	}
	m.in(from, func() (err error) {
		fd, err = unix.Socket(family, protocol|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		return err
	})
	if from != thisMachine {
		require.NoError(m.t, unix.BindToDevice(fd, "eth0"))
	}
	require.NoError(m.t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BROADCAST, 1))
	require.NoError(m.t, unix.SetsockoptInt(fd, unix.SOL_IP, unix.IP_FREEBIND, 1))
	if to.Is4() && p.from != "" { // without this privileged option, the kernel itself rejects the source
		require.NoError(m.t, unix.SetsockoptInt(fd, unix.SOL_IP, unix.IP_TRANSPARENT, 1))
	}
	m.sourcePort++
	require.NoError(m.t, unix.Bind(fd, socketAddress(netip.MustParseAddr(source), m.sourcePort)))
	destination := socketAddress(to, cmp.Or(p.port, serverPort))
	if protocol == unix.SOCK_STREAM { // only the arrival counts
		_ = unix.Connect(fd, destination)
	} else {
		_ = unix.Sendto(fd, make([]byte, 2000), 0, destination)
	}
	return fd
}

func socketAddress(ip netip.Addr, port int) unix.Sockaddr {
	if ip.Is4() {
		return &unix.SockaddrInet4{Addr: ip.As4(), Port: port}
	}
	return &unix.SockaddrInet6{Addr: ip.As16(), Port: port}
}
