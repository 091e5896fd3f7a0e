package podnetwork_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/kubelet/podnetwork"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

// needRouter skips the test unless this process can configure nftables and forwarding in its network namespace.
func needRouter(t *testing.T) {
	t.Helper()
	testenv.NeedNftables(t)
	testenv.Need(t, "a writable /proc/sys", "test", "-w", "/proc/sys/net/ipv4/ip_forward")
}

func run(t *testing.T, command string) string {
	t.Helper()
	args := strings.Fields(command)
	if _, err := exec.LookPath(args[0]); err != nil {
		t.Skip(err)
	}
	out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput()
	require.NoError(t, err, "%s: %s", command, out)
	return string(out)
}

// TestMachineIsPrepared starts a dual-stack node on a machine that does not forward, and has two firewalls and a small MTU.
func TestMachineIsPrepared(t *testing.T) {
	proxytest.InNamespace(t, func(t *testing.T) {
		needRouter(t)
		dir := t.TempDir()
		core, logs := observer.New(zap.WarnLevel)
		network, err := podnetwork.New(podnetwork.Config{CNIDir: dir, Logger: zap.New(core)})
		require.NoError(t, err)
		if _, err := os.Stat("/proc/sys/net/ipv6"); err != nil {
			t.Skip(err)
		}
		for _, command := range []string{
			"ip link add eth0 mtu 1400 type veth peer name eth1", "ip link set eth0 up", "ip link set eth1 up",
			"ip address add 10.99.0.1/24 dev eth0", "ip address add fd99::1/64 dev eth0 nodad", "ip route add default via fd99::9 proto ra",
			"sysctl -w net.ipv4.ip_forward=0 net.ipv6.conf.all.forwarding=0 net.ipv6.conf.eth0.accept_ra=1",
			"iptables -P FORWARD DROP", "iptables -A FORWARD -s 198.51.100.7 -j DROP",
			"nft add table inet mine", "nft add chain inet mine through { type filter hook forward priority 0 ; policy drop ; }",
		} {
			run(t, command)
		}
		cp := controllertest.New(t)
		for i, name := range map[string]string{"1": "one", "2": "two"} {
			cp.Apply(strings.NewReplacer("NAME", name, "#", i).Replace(`{apiVersion: v1, kind: Node, metadata: {name: NAME},
  spec: {podCIDRs: [10.244.#.0/24, "fd00:0:0:#::/64"]}, status: {addresses: [{type: InternalIP, address: 10.99.0.#}, {type: InternalIP, address: "fd99::#"}]}}`))
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- network.Run(ctx, cp.Client, "one") }()
		var conflist []byte
		require.Eventually(t, func() bool {
			conflist, err = os.ReadFile(filepath.Join(dir, "10-keelson.conflist"))
			return err == nil
		}, time.Minute, 10*time.Millisecond)
		require.ErrorContains(t, network.Run(ctx, cp.Client, "two"), "only one node on a machine")
		cancel()
		require.NoError(t, <-ended)

		require.Contains(t, string(conflist), `"mtu": 1400`)
		require.Contains(t, run(t, "ip -6 route show fd00:0:0:2::/64"), "via fd99::2")
		require.Equal(t, "1\n1\n2\n", run(t, "sysctl -n net.ipv4.ip_forward net.ipv6.conf.all.forwarding net.ipv6.conf.eth0.accept_ra"))
		const own = "-P FORWARD DROP\n-A FORWARD -s 198.51.100.7/32 -j DROP\n"
		require.Equal(t, own+"-A FORWARD -j KEELSON-PODS\n", run(t, "iptables -S FORWARD"))
		require.Contains(t, run(t, "iptables -S KEELSON-PODS"), "-i keelson0 -j ACCEPT")
		require.NotContains(t, run(t, "ip6tables -S"), "KEELSON", "its policy is ACCEPT")
		warnings := logs.FilterMessageSnippet("a firewall may drop").All()
		require.Len(t, warnings, 1)
		require.Equal(t, []any{"inet mine through"}, warnings[0].ContextMap()["chains"])

		require.NoError(t, network.Remove(t.Context()))
		require.Equal(t, own, run(t, "iptables -S FORWARD"))
	})
}
