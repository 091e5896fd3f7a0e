package sandbox

import (
	"fmt"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// isolate installs the rules in the isolated sandbox and on the machine.
func (m *machine) isolate(allowed ...string) Guard {
	f := m.apply(allowed...)
	guard, err := NewGuard(m.isolated)
	require.NoError(m.t, err)
	require.NoError(m.t, guard.Install(m.t.Context(), f.Allowed))
	return guard
}

func TestGuardBlocksNewAddressesAtOnce(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.isolate()
		m.run(thisMachine, addAddresses)
		m.requireBlocks(m.toAddedAddresses())

		m.run(m.isolated, "ip address add 2001:db8:88::22/64 dev eth0")
		m.requireBlocks(map[string]packet{"from a new address": {to: "2001:db8:2::2", from: "2001:db8:88::22", udpOnly: true}})
	})
}

// Busy servers exempt their ports from connection tracking.
func TestGuardWithoutConnectionTracking(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.run(thisMachine, `nft 'table inet raw { chain prerouting { type filter hook prerouting priority -300; notrack; };
			chain output { type filter hook output priority -300; notrack; }; }'`)
		m.isolate()
		m.run(thisMachine, addAddresses+"; ip neighbor flush all")
		m.run(m.isolated, "ip neighbor flush all")
		for _, ip := range []string{"10.88.0.2", "2001:db8:88::2"} {
			m.requireArrives(thisMachine, packet{to: ip, at: m.isolated})
			m.exchange(thisMachine, m.isolated, ip)
		}
		m.requireBlocks(map[string]packet{
			"an address":            {to: "192.0.2.2"},
			"an IPv6 address":       {to: "2001:db8:2::2"},
			"a local route":         {to: "203.0.113.7"},
			"a local IPv6 prefix":   {to: "2001:db8:3:ffff::1", udpOnly: true},
			"another routing table": {to: "203.0.113.8", udpOnly: true},
		})
	})
}

// The CNI plugin ptp, and Calico, route to each sandbox.
func TestGuardWithoutABridge(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.run(thisMachine, `ip link set isolated nomaster; ip address add 10.88.0.1/32 dev isolated; ip route add 10.88.0.2 dev isolated`)
		m.run(m.isolated, "ip neighbor flush all")
		m.isolate()
		m.requireArrives(m.isolated, packet{to: "203.0.113.1", at: m.world})
		m.run(thisMachine, addAddresses)
		m.requireBlocks(map[string]packet{
			"a local route":    {to: "203.0.113.7"},
			"a published port": {to: "203.0.113.7", port: publishedPort, at: m.peer, udpOnly: true},
		})
	})
}

func TestIsolationKeepsWhatIsAllowed(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.isolate("10.88.0.1:8000", "[fe80::1]:8000", "192.168.77.2/31", "198.51.100.2:9000", "192.0.2.2")
		m.run(thisMachine, addAddresses+"; ip neighbor flush all")
		m.run(m.isolated, "ip neighbor flush all")
		for _, p := range []packet{
			{to: "203.0.113.1", at: m.world},
			{to: "::ffff:203.0.113.1", at: m.world},
			{to: "2001:db8:9::1", at: m.world},
			{to: "64:ff9b::203.0.113.1", at: m.world},
			{to: "192.168.77.2", at: m.world},
			{to: "10.88.0.1"},
			{to: "fe80::1"},
			{to: "192.0.2.2"},
			{to: "198.51.100.2", port: publishedPort, at: m.peer, udpOnly: true},
		} {
			m.requireArrives(m.isolated, p)
		}
		for _, from := range []Network{thisMachine, m.world, m.open} {
			for _, ip := range []string{"10.88.0.2", "2001:db8:88::2"} {
				m.requireArrives(from, packet{to: ip, at: m.isolated})
				m.exchange(from, m.isolated, ip)
			}
		}
		m.exchange(m.isolated, m.isolated, "127.0.0.1")
		m.exchange(m.isolated, m.isolated, "10.88.0.2")
	})
}

func TestIsolationKeepsTransparentProxies(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.run(thisMachine, `ip route add local default dev lo table 200; ip rule add fwmark 7 lookup 200
			nft add rule ip nat prerouting ip daddr 203.0.113.20 redirect
			nft 'table ip divert { chain prerouting { type filter hook prerouting priority -150; ip daddr 203.0.113.21 mark set 7; }; }'`)
		m.isolate()
		m.requireArrives(m.isolated, packet{to: "203.0.113.20"})
		m.requireArrives(m.isolated, packet{to: "203.0.113.21", udpOnly: true})
	})
}

func TestGuardKeepsAnOlderInboundConnection(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.run(thisMachine, "nft flush ruleset") // this turns connection tracking off
		m.apply()
		var listener net.Listener
		m.in(m.isolated, func() (err error) {
			listener, err = net.Listen("tcp", ":"+strconv.Itoa(serverPort))
			return err
		})
		defer func() { _ = listener.Close() }()
		client, err := net.Dial("tcp", "10.88.0.2:"+strconv.Itoa(serverPort))
		require.NoError(m.t, err)
		defer func() { _ = client.Close() }()
		server, err := listener.Accept()
		require.NoError(m.t, err)
		defer func() { _ = server.Close() }()

		m.isolate()
		_, err = server.Write([]byte("!"))
		require.NoError(m.t, err)
		require.NoError(m.t, client.SetDeadline(time.Now().Add(time.Minute)))
		_, err = client.Read(make([]byte, 1))
		require.NoError(m.t, err)
	})
}

func TestGuardAcrossReloadsOfTheFirewall(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.run(thisMachine, "ip route add local 203.0.113.100 dev lo")
		guard := m.isolate()
		for i, reload := range []string{"nft flush ruleset", "nft flush table inet keelson-isolation"} {
			require.True(m.t, guard.Installed())
			m.run(thisMachine, reload)
			require.False(m.t, guard.Installed(), reload)
			require.True(m.t, m.blocks(packet{to: "203.0.113.100"}), reload)

			require.NoError(m.t, guard.Install(m.t.Context(), nil))
			added := fmt.Sprint("192.0.2.", i+1)
			m.run(thisMachine, "ip address add "+added+" dev wan")
			require.True(m.t, m.blocks(packet{to: added}), reload)
		}
		m.run(thisMachine, `saved=$(nft list ruleset); nft flush ruleset; echo "$saved" | nft -f -`)
		require.True(m.t, guard.Installed())
		require.True(m.t, m.blocks(packet{to: "192.0.2.1"}))
	})
}

func TestGuardsAreIndependent(t *testing.T) {
	onMachine(t, func(m *machine) {
		guard := m.isolate()
		before := m.run(thisMachine, "nft list ruleset")
		errs := make([]error, 10)
		var others sync.WaitGroup
		for i := range errs {
			others.Go(func() {
				other := Guard{MACs: []string{fmt.Sprintf("02:00:00:00:01:%02x", i)}}
				if errs[i] = other.Install(m.t.Context(), nil); errs[i] == nil {
					errs[i] = other.Remove(m.t.Context())
				}
			})
		}
		others.Wait()
		require.Equal(m.t, make([]error, len(errs)), errs)
		require.NoError(m.t, guard.Install(m.t.Context(), nil))
		require.Equal(m.t, before, m.run(thisMachine, "nft list ruleset"))
		absent := Guard{MACs: []string{"02:00:00:00:01:00"}}
		require.False(m.t, absent.Installed())
		require.NoError(m.t, absent.Remove(m.t.Context()))
	})
}

// An earlier release does not remove a guard.
func TestLeftoverGuardSparesTheNextOwnerOfTheAddress(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.isolate()
		m.run(thisMachine, "ip link delete isolated; ip neighbor flush all")
		next := m.connect("successor", "10.88.0.2/24", "10.88.0.1")
		m.run(thisMachine, "ip link set successor master pods")
		m.requireArrives(next, packet{to: "10.88.0.1"})
	})
}

func TestGuardLeavesOutTheMACAddressOfTheMachine(t *testing.T) {
	onMachine(t, func(m *machine) {
		m.run(m.isolated, "ip link set eth0 address 02:00:00:00:00:01")
		require.Empty(m.t, m.isolate().MACs)
	})
}
