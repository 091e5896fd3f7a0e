package sandbox

import (
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// addAddresses gives the machine the addresses of toAddedAddresses.
const addAddresses = `ip address add 192.0.2.2/28 dev wan; ip address add 2001:db8:2::2/64 dev wan
	ip route add local 203.0.113.7 dev wan; ip route add local 203.0.113.64/26 dev lo; ip route add local 203.0.113.65 dev lo
	ip route add local 2001:db8:3::/48 dev lo; ip route add anycast 2001:db8:4::4 dev wan table local
	ip route add broadcast 203.0.113.9 dev pods
	ip route add local 203.0.113.8 dev lo table 100; ip route add local 2001:db8:5::5 dev lo table 100
	ip rule add iif pods lookup 100; ip -6 rule add iif pods lookup 100`

func (m *machine) toAddedAddresses() map[string]packet {
	return map[string]packet{
		"an address":                     {to: "192.0.2.2"},
		"an IPv6 address":                {to: "2001:db8:2::2"},
		"an IPv4-mapped address":         {to: "::ffff:192.0.2.2"},
		"a subnet's broadcast address":   {to: "192.0.2.15", udpOnly: true},
		"a subnet's anycast address":     {to: "2001:db8:2::", udpOnly: true},
		"a local route":                  {to: "203.0.113.7"},
		"a local prefix":                 {to: "203.0.113.127"},
		"a local IPv6 prefix":            {to: "2001:db8:3:ffff::1", udpOnly: true},
		"an anycast route":               {to: "2001:db8:4::4", udpOnly: true},
		"a broadcast route":              {to: "203.0.113.9", udpOnly: true},
		"another routing table":          {to: "203.0.113.8", udpOnly: true},
		"another IPv6 routing table":     {to: "2001:db8:5::5", udpOnly: true},
		"a published port":               {to: "192.0.2.2", port: publishedPort, at: m.peer, udpOnly: true},
		"a local route's published port": {to: "203.0.113.7", port: publishedPort, at: m.peer, udpOnly: true},
	}
}

// apply installs the rules in the isolated sandbox, and none on the machine.
func (m *machine) apply(allowed ...string) *Firewall {
	f := &Firewall{Address: netip.MustParseAddr("10.88.0.2"), TCP: []int32{serverPort}, UDP: []int32{serverPort}}
	for _, text := range allowed {
		d, ok := ParseDestination(text)
		require.True(m.t, ok, text)
		f.Allowed = append(f.Allowed, d)
	}
	subnets, err := Subnets()
	require.NoError(m.t, err)
	require.NoError(m.t, f.Apply(m.t.Context(), m.isolated, subnets))
	return f
}

func (m *machine) requireBlocks(packets map[string]packet) {
	m.t.Helper()
	var arrived []string
	for name, p := range packets {
		if !m.blocks(p) {
			arrived = append(arrived, name)
		}
	}
	require.Empty(m.t, arrived)
}

func TestFirewallBlocksTheMachineAndPrivateAddresses(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.run(thisMachine, "ip route add local 0.1.2.3 dev lo; ip address add 169.254.7.7 dev pods")
		m.apply("127.0.0.1:8000") // as a name server on the loopback interface is
		m.requireBlocks(map[string]packet{
			"loopback":               {to: "127.0.0.1", udpOnly: true},
			"other loopback":         {to: "127.255.0.53", udpOnly: true},
			"IPv4-mapped loopback":   {to: "::ffff:127.0.0.1", udpOnly: true},
			"this network":           {to: "0.1.2.3", udpOnly: true},
			"the bridge":             {to: "10.88.0.1"},
			"the bridge by IPv6":     {to: "2001:db8:88::1"},
			"link-local":             {to: "169.254.7.7"},
			"IPv6 link-local":        {to: "fe80::1"},
			"broadcast":              {to: "255.255.255.255", udpOnly: true},
			"the bridge's broadcast": {to: "10.88.0.255", udpOnly: true},
			"multicast":              {to: "224.0.0.1", udpOnly: true},
			"IPv6 multicast":         {to: "ff02::1", udpOnly: true},
			"the machine's subnet":   {to: "198.51.100.1", at: m.world},
			"private":                {to: "192.168.77.1", at: m.world},
			"private IPv6":           {to: "fd00::1", at: m.world},
			"private through NAT64":  {to: "64:ff9b::192.168.77.1", at: m.world},
			"forged source":          {to: "203.0.113.1", from: "10.88.0.3", at: m.world, udpOnly: true},
			"forged IPv6 source":     {to: "2001:db8:9::1", from: "2001:db8:88::3", at: m.world, udpOnly: true},
		})
	})
}

func TestFirewallBlocksLocalRoutes(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.run(thisMachine, addAddresses)
		m.apply()
		m.requireBlocks(m.toAddedAddresses())
	})
}

func TestFirewallCutsAConnectionThatIsNoLongerAllowed(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.apply("10.88.0.1")
		client := m.exchange(m.isolated, thisMachine, "10.88.0.1")
		m.apply()
		_, err := client.Write([]byte("?"))
		require.Error(m.t, err)
	})
}

// exchange sends a datagram to a server, and one back. It returns the client's socket.
func (m *machine) exchange(from, at Network, ip string) (client net.Conn) {
	m.t.Helper()
	var server net.PacketConn
	address := net.JoinHostPort(ip, fmt.Sprint(serverPort))
	m.in(at, func() (err error) {
		server, err = net.ListenPacket("udp", address)
		return err
	})
	defer func() { _ = server.Close() }()
	m.in(from, func() (err error) {
		client, err = net.Dial("udp", address)
		return err
	})
	m.t.Cleanup(func() { _ = client.Close() })
	deadline := time.Now().Add(time.Minute)
	require.NoError(m.t, server.SetDeadline(deadline))
	require.NoError(m.t, client.SetDeadline(deadline))
	_, err := client.Write([]byte("?"))
	require.NoError(m.t, err)
	_, sender, err := server.ReadFrom(make([]byte, 1))
	require.NoError(m.t, err)
	_, err = server.WriteTo([]byte("!"), sender)
	require.NoError(m.t, err)
	_, err = client.Read(make([]byte, 1))
	require.NoError(m.t, err)
	return client
}
