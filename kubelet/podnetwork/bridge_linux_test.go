package podnetwork_test

import (
	"context"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/vishvananda/netlink"
	"go.uber.org/zap/zaptest"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/kubelet/podnetwork"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

// namespace is a process ID, and stands for the process's network namespace.
type namespace int

// ip runs commands of iproute2 in the namespace, and returns the output of the last.
func (ns namespace) ip(t *testing.T, commands ...string) string {
	t.Helper()
	var out []byte
	for _, command := range commands {
		var err error
		args := append([]string{"--net=/proc/" + strconv.Itoa(int(ns)) + "/ns/net", "ip"}, strings.Fields(command)...)
		out, err = exec.CommandContext(t.Context(), "nsenter", args...).CombinedOutput()
		require.NoError(t, err, "ip %s: %s", command, out)
	}
	return string(out)
}

// runOnBridge creates the bridge with the gateway 10.244.0.1/24, and runs the network of the node "one".
func runOnBridge(t *testing.T, cp *controllertest.ControlPlane) namespace {
	needRouter(t)
	network, err := podnetwork.New(podnetwork.Config{CNIDir: t.TempDir(), Logger: zaptest.NewLogger(t)})
	require.NoError(t, err)
	for _, program := range []string{"ip", "nsenter"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	node := namespace(os.Getpid())
	node.ip(t, "link add keelson0 address 02:00:00:00:00:01 type bridge", "address add 10.244.0.1/24 dev keelson0", "link set keelson0 up")
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- network.Run(ctx, cp.Client, "one") }()
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-ended)
	})
	return node
}

// attach creates a pod's namespace with an interface on the bridge, as the bridge plugin does before it assigns the address.
func attach(t *testing.T, node namespace, port, mac string) namespace {
	cmd := exec.CommandContext(t.Context(), "sleep", "3600")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { require.Error(t, cmd.Wait(), "the test's context kills it") })
	pod := namespace(cmd.Process.Pid)
	node.ip(t, "link add "+port+" type veth peer name eth0 address "+mac+" netns "+strconv.Itoa(int(pod)), "link set "+port+" master keelson0 up")
	pod.ip(t, "link set eth0 up")
	return pod
}

func TestReusedAddressIsAnnounced(t *testing.T) {
	proxytest.InNamespace(t, func(t *testing.T) {
		const oldMAC, newMAC = "02:00:00:00:00:aa", "02:00:00:00:00:bb"
		node := runOnBridge(t, controllertest.New(t))
		other, pod := attach(t, node, "veth1", "02:00:00:00:00:02"), attach(t, node, "veth2", newMAC)
		other.ip(t, "address add 10.244.0.2/24 dev eth0")
		addresses := map[string]string{"10.244.0.3": "/24 dev eth0"}
		if _, err := os.Stat("/proc/sys/net/ipv6"); err == nil {
			node.ip(t, "address add fd00::1/64 dev keelson0 nodad")
			other.ip(t, "address add fd00::2/64 dev eth0 nodad")
			addresses["fd00::3"] = "/64 dev eth0 nodad"
		}
		for address, rest := range addresses {
			node.ip(t, "neigh replace "+address+" lladdr "+oldMAC+" dev keelson0 nud reachable")
			other.ip(t, "neigh replace "+address+" lladdr "+oldMAC+" dev eth0 nud reachable")
			// There is no signal when Run has subscribed, so the address is assigned until it is noticed. No packet is sent meanwhile.
			require.Eventually(t, func() bool {
				pod.ip(t, "address replace "+address+rest)
				return strings.Contains(other.ip(t, "neigh show "+address), newMAC)
			}, time.Minute, 50*time.Millisecond, "the other pod keeps the old MAC address of %s", address)
			require.NotContains(t, node.ip(t, "neigh show "+address), oldMAC)
			_, err := net.DialTimeout("tcp", net.JoinHostPort(address, "9"), time.Minute)
			require.ErrorIs(t, err, syscall.ECONNREFUSED, "the pod answers")
		}
	})
}

func TestOldPodCIDRIsRetired(t *testing.T) {
	proxytest.InNamespace(t, func(t *testing.T) {
		cp := controllertest.New(t)
		for name, ip := range map[string]string{"old": "10.244.0.7", "new": "10.244.3.7"} {
			cp.Apply(`{apiVersion: v1, kind: Pod, metadata: {name: ` + name + `}, spec: {nodeName: one, containers: [{name: c, image: i}]}}`)
			controllertest.MutateStatus(cp, kind.Pod, "default", name, func(p *corev1.Pod) {
				p.Status.PodIP, p.Status.PodIPs = ip, []corev1.PodIP{{IP: ip}}
			})
		}
		runOnBridge(t, cp)
		updates, done := make(chan netlink.AddrUpdate), make(chan struct{})
		require.NoError(t, netlink.AddrSubscribe(updates, done))
		defer func() {
			close(done)
			for range updates { // it may be about to send one
			}
		}()
		controllertest.Create(cp, kind.Node, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "one"}, Spec: corev1.NodeSpec{PodCIDRs: []string{"10.244.3.0/24"}}})
		for u := range updates {
			if !u.NewAddr && u.LinkAddress.String() == "10.244.0.1/24" {
				break
			}
		}
		require.NotNil(t, controllertest.Get(cp, kind.Pod, "default", "old").DeletionTimestamp)
		require.Nil(t, controllertest.Get(cp, kind.Pod, "default", "new").DeletionTimestamp)
	})
}
