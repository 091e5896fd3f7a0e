package networkpolicy

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller/controllertest"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/proxy/proxytest"
)

// host is a network namespace, held by a process.
type host struct {
	pid       int
	addresses []netip.Addr
}

func (h host) run(t *testing.T, commands ...string) {
	t.Helper()
	for _, command := range commands {
		out, err := exec.CommandContext(t.Context(), "nsenter", append([]string{"--net=" + h.path()}, strings.Fields(command)...)...).CombinedOutput()
		require.NoError(t, err, "%s: %s", command, out)
	}
}

func (h host) path() string { return fmt.Sprintf("/proc/%d/ns/net", h.pid) }

// enter calls f on a thread in the namespace, which ends afterwards.
func (h host) enter(f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		file, err := os.Open(h.path())
		if err == nil {
			err = errors.Join(unix.Setns(int(file.Fd()), unix.CLONE_NEWNET), file.Close())
		}
		if err == nil {
			err = f()
		}
		done <- err
	}()
	return <-done
}

// spawn starts a process that holds a network namespace: a new one, or this one.
func spawn(t *testing.T, flags uintptr) host {
	cmd := exec.CommandContext(t.Context(), "sleep", "100000")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: flags}
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { require.Error(t, cmd.Wait(), "the test's context kills it") })
	return host{pid: cmd.Process.Pid}
}

// attach creates the host with a number in a subnet: on the node's bridge for subnet 0, and behind a link of its own otherwise. It echoes
// UDP, and refuses TCP, which shows just as well that a packet arrived.
func attach(t *testing.T, node host, subnet, number int) host {
	h, link := spawn(t, syscall.CLONE_NEWNET), fmt.Sprint("veth", subnet, "-", number)
	h.addresses = []netip.Addr{netip.MustParseAddr(fmt.Sprintf("10.0.%d.%d", subnet, number)), netip.MustParseAddr(fmt.Sprintf("fd00:%d::%d", subnet, number))}
	node.run(t, fmt.Sprintf("ip link add %s up type veth peer name eth0 netns %d", link, h.pid))
	if subnet == 0 {
		node.run(t, "ip link set "+link+" master br0")
	} else {
		node.run(t, fmt.Sprintf("ip address add 10.0.%d.1/24 dev %s", subnet, link), fmt.Sprintf("ip address add fd00:%d::1/64 dev %s nodad", subnet, link))
	}
	h.run(t, "ip link set eth0 up", fmt.Sprintf("ip address add %s/24 dev eth0", h.addresses[0]), fmt.Sprintf("ip address add %s/64 dev eth0 nodad", h.addresses[1]),
		fmt.Sprintf("ip route add default via 10.0.%d.1", subnet), fmt.Sprintf("ip route add default via fd00:%d::1", subnet))
	for _, address := range h.addresses {
		for _, port := range []uint16{80, 81, 82} {
			var conn *net.UDPConn
			require.NoError(t, h.enter(func() (err error) {
				conn, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(address, port)))
				return err
			}))
			t.Cleanup(func() { require.NoError(t, conn.Close()) })
			go echo(conn)
		}
	}
	return h
}

func echo(conn *net.UDPConn) {
	for buffer := make([]byte, 16); ; {
		n, from, err := conn.ReadFromUDPAddrPort(buffer)
		if err != nil {
			return
		}
		_, _ = conn.WriteToUDPAddrPort(buffer[:n], from) // the sender notices
	}
}

// probe is a connection attempt. Each has a source port of its own, so that none is taken for an established connection.
type probe struct {
	from       host
	sourcePort int
	protocol   corev1.Protocol
	to         netip.AddrPort
}

// check returns an error unless the probe has the wanted result. Only a denial is inferred from silence, so load causes no failure.
func (p probe) check(allowed bool) error {
	patience := 300 * time.Millisecond
	if allowed {
		patience = 20 * time.Second
	}
	err := p.from.enter(func() error {
		dialer := net.Dialer{Timeout: patience, LocalAddr: &net.TCPAddr{Port: p.sourcePort}}
		if p.protocol == corev1.ProtocolUDP {
			dialer.LocalAddr = &net.UDPAddr{Port: p.sourcePort}
		}
		conn, err := dialer.Dial(strings.ToLower(string(p.protocol)), p.to.String())
		if err != nil {
			return err
		}
		defer conn.Close()
		for end := time.Now().Add(patience); ; { // a burst of datagrams can overflow a queue
			_, err = conn.Write([]byte("ping"))
			if err = cmp.Or(err, conn.SetReadDeadline(time.Now().Add(300*time.Millisecond))); err == nil {
				_, err = conn.Read(make([]byte, 16))
			}
			if !os.IsTimeout(err) || time.Now().After(end) {
				return err
			}
		}
	})
	if arrived := err == nil || errors.Is(err, syscall.ECONNREFUSED); arrived != allowed || (!arrived && !os.IsTimeout(err)) {
		return fmt.Errorf("%s to %s/%s: allowed should be %t, and the result is: %w", p.from.addresses, p.to, p.protocol, allowed, cmp.Or(err, errors.New("a reply")))
	}
	return nil
}

func randomPolicy(r *rand.Rand, name string) string {
	pick := func(of ...string) string { return of[r.IntN(len(of))] }
	some := func(of ...string) string {
		var picked []string
		for range r.IntN(3) {
			picked = append(picked, pick(of...))
		}
		return "[" + strings.Join(picked, ", ") + "]"
	}
	selector := func() string {
		return pick("{}", "{matchLabels: {app: db}}", "{matchLabels: {app: web}}", "{matchExpressions: [{key: app, operator: NotIn, values: [db]}]}")
	}
	rules := func(peers string) string {
		rule := func() string {
			return fmt.Sprintf("{%s: %s, ports: %s}", peers,
				some("{podSelector: "+selector()+"}", "{namespaceSelector: {}}", "{namespaceSelector: {matchLabels: {project: a}}, podSelector: "+selector()+"}",
					"{ipBlock: {cidr: 10.0.0.0/16, except: [10.0.0.0/24, 10.0.0.2/31]}}", "{ipBlock: {cidr: 0.0.0.0/0, except: [10.0.2.0/24]}}",
					`{ipBlock: {cidr: "fd00::/16", except: ["fd00::3/128", "fd00:1::/32"]}}`),
				some("{port: 80}", "{port: 81, endPort: 82}", "{port: http}", "{port: dns}", "{port: dns, protocol: UDP}", "{protocol: UDP}", "{port: 80, protocol: SCTP}", "{port: http, protocol: SCTP}"))
		}
		return some(rule(), rule())
	}
	return fmt.Sprintf("{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {namespace: %s, name: %s}, spec: {podSelector: %s, policyTypes: %s, ingress: %s, egress: %s}}",
		pick("default", "default", "team"), name, selector(), pick("[Ingress]", "[Egress]", "[Ingress, Egress]"), rules("from"), rules("to"))
}

// newNode returns an enforcer for the current network namespace, which gets a bridge and a Service.
func newNode(t *testing.T) (*Enforcer, host) {
	testenv.NeedNftables(t)
	e, err := New(Config{})
	require.NoError(t, err)
	for _, program := range []string{"ip", "nsenter", "sysctl"} {
		_, missing := exec.LookPath(program)
		err = errors.Join(err, missing)
	}
	for _, feature := range []string{"bridge", "ipv6"} {
		_, missing := os.Stat("/proc/sys/net/" + feature)
		err = errors.Join(err, missing)
	}
	if err != nil {
		t.Skip(err)
	}
	node := spawn(t, 0)
	node.run(t, "sysctl -w net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 net.ipv6.conf.default.accept_dad=0 net.bridge.bridge-nf-call-iptables=0 net.bridge.bridge-nf-call-ip6tables=0",
		"ip link add br0 up address 02:00:00:00:00:01 type bridge mcast_snooping 0", "ip address add 10.0.0.1/24 dev br0", "ip address add fd00::1/64 dev br0 nodad",
		"nft add table ip service", "nft -- add chain ip service c { type nat hook prerouting priority -100 ; }", "nft add rule ip service c ip daddr 10.96.0.1 dnat to 10.0.0.2")
	return e, node
}

// A rule that the kernel rejects would keep every new pod of the node from starting.
func TestKernelAcceptsLargePolicies(t *testing.T) {
	proxytest.InNamespace(t, func(t *testing.T) {
		e, _ := newNode(t)
		require.NoError(t, e.apply(t.Context(), render(largeCluster(100))))
	})
}

// TestPacketsAgreeWithExplain sends packets between three local pods, a pod of another node and an outside host under random policies.
// NETWORKPOLICY_ROUNDS sets how many sets of policies are tried.
func TestPacketsAgreeWithExplain(t *testing.T) {
	proxytest.InNamespace(t, func(t *testing.T) {
		e, node := newNode(t)
		hosts := []host{attach(t, node, 0, 2), attach(t, node, 0, 3), attach(t, node, 0, 4), attach(t, node, 1, 2), attach(t, node, 2, 2)}
		cp := controllertest.New(t)
		cp.Apply(`{apiVersion: v1, kind: Namespace, metadata: {name: team, labels: {project: a}}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: remote, labels: {project: a}}}`) // its node would enforce its policies
		var pod *corev1.Pod
		for i, p := range []struct{ namespace, app, node string }{{"default", "db", "one"}, {"default", "web", "one"}, {"team", "web", "one"}, {"remote", "db", "two"}} {
			pod = addPod(cp, p.namespace, fmt.Sprint("pod", i), p.app, p.node, 80+i%2, hosts[i].addresses[0].String(), hosts[i].addresses[1].String())
		}
		run(t, e, cp.Client)
		cp.Apply(denyAll)
		require.NoError(t, e.admit(t.Context(), pod))
		require.NoError(t, probe{hosts[1], 1000, corev1.ProtocolTCP, netip.AddrPortFrom(hosts[0].addresses[0], 80)}.check(false), "bridged traffic is filtered")

		rounds, err := strconv.Atoi(cmp.Or(os.Getenv("NETWORKPOLICY_ROUNDS"), "6"))
		require.NoError(t, err)
		counts, sourcePort := map[bool]int{}, 0
		for round := range rounds {
			r := rand.New(rand.NewPCG(uint64(round), 0))
			var manifests []string
			for i := range 1 + r.IntN(3) {
				manifests = append(manifests, randomPolicy(r, fmt.Sprint("policy", i)))
			}
			for _, namespace := range []string{"default", "team"} {
				require.NoError(t, client.For(cp.Client, kind.NetworkPolicy).DeleteAll(t.Context(), client.InNamespace(namespace)))
			}
			cp.Apply(strings.Join(manifests, "\n---\n"))
			require.NoError(t, e.admit(t.Context(), pod)) // waits for an update of the rules

			var probing sync.WaitGroup
			send := func(from host, protocol corev1.Protocol, to netip.AddrPort, allowed bool, why fmt.Stringer) {
				counts[allowed]++
				sourcePort++
				p := probe{from, 1024 + sourcePort%64000, protocol, to}
				probing.Go(func() {
					if err := p.check(allowed); err != nil {
						t.Errorf("%v\n%v", err, why)
					}
				})
			}
			for i, from := range hosts {
				for j, to := range hosts {
					if i == j {
						continue
					}
					for family, address := range to.addresses {
						for _, protocol := range []corev1.Protocol{corev1.ProtocolTCP, corev1.ProtocolUDP} {
							port := uint16(80 + r.IntN(3))
							why, err := Explain(t.Context(), cp.Client, from.addresses[family].String(), address.String(), protocol, int32(port))
							require.NoError(t, err)
							send(from, protocol, netip.AddrPortFrom(address, port), why.Allowed, why)
							if j == 0 && family == 0 { // a Service makes no difference
								send(from, protocol, netip.AddrPortFrom(netip.MustParseAddr("10.96.0.1"), port), why.Allowed, why)
							}
						}
					}
				}
				send(node, corev1.ProtocolTCP, netip.AddrPortFrom(from.addresses[round%2], 80), true, nil)
				send(from, corev1.ProtocolTCP, netip.MustParseAddrPort("10.0.0.1:80"), true, nil)
			}
			probing.Wait()
			require.False(t, t.Failed(), "round %d:\n%s", round, strings.Join(manifests, "\n"))
		}
		require.Positive(t, counts[false])
		t.Logf("%d connections were allowed and %d denied", counts[true], counts[false])
	})
}

// TestPacketsReachDNS sends packets from a pod to the DNS port of another machine, and to its next port.
func TestPacketsReachDNS(t *testing.T) {
	proxytest.InNamespace(t, func(t *testing.T) {
		e, node := newNode(t)
		source, server := attach(t, node, 0, 2), attach(t, node, 1, 2)
		cp := controllertest.New(t)
		pod := addPod(cp, "default", "web", "web", "one", 80, source.addresses[0].String(), source.addresses[1].String())
		for i, address := range server.addresses {
			cp.Apply(dnsSlice(fmt.Sprint("server-", i), "dns.keelson.dev", address.String()))
		}
		run(t, e, cp.Client)

		sourcePort := 1024
		for _, test := range dnsCases {
			cp.Apply(egressPolicy(test.rule))
			require.NoError(t, e.admit(t.Context(), pod))
			var probing sync.WaitGroup
			for _, address := range server.addresses {
				for _, protocol := range []corev1.Protocol{corev1.ProtocolTCP, corev1.ProtocolUDP} {
					for port, allowed := range map[uint16]bool{81: strings.Contains(test.protocols, string(protocol)), 82: false} {
						sourcePort++
						p := probe{from: source, sourcePort: sourcePort, protocol: protocol, to: netip.AddrPortFrom(address, port)}
						probing.Go(func() {
							if err := p.check(allowed); err != nil {
								t.Errorf("%s: %v", test.rule, err)
							}
						})
					}
				}
			}
			probing.Wait()
		}
	})
}
