package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

const webAndClient = `
{apiVersion: v1, kind: Pod, metadata: {name: web, labels: {app: web}}, spec: {terminationGracePeriodSeconds: 0, containers: [{name: c, image: "example.com/busybox:1",
  command: [sh, -c, "mkdir -p /www; echo hello >/www/index.html; httpd -f -p 80 -h /www"]}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: client}, spec: {terminationGracePeriodSeconds: 0, containers: [{name: c, image: "example.com/busybox:1", command: [sleep, "3600"]}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ipFamilyPolicy: PreferDualStack, selector: {app: web}, ports: [{port: 80}]}}
`

// TestRuntimeOnContainerd runs containers on a containerd of its own, in that daemon's network namespace. It needs root and
// what .ci/containerd needs, so it runs only if CONTAINER_RUNTIME_ENDPOINT indicates that containers work on this machine.
func TestRuntimeOnContainerd(t *testing.T) { runContainers(t, "10.77.0.1", 1) }

func TestDualStackOnContainerd(t *testing.T) {
	runContainers(t, "10.77.0.1", 2, "--service-cidr", "10.96.0.0/16,fd00:96::/112", "--pod-cidr", "10.244.0.0/16,fd00:244::/56")
}

func TestIPv6OnContainerd(t *testing.T) {
	runContainers(t, "[fd77::1]", 1, "--service-cidr", "fd00:96::/112", "--pod-cidr", "fd00:244::/56")
}

// runContainers checks a Service and a NetworkPolicy in a cluster that listens on address, and has the given number of IP families.
func runContainers(t *testing.T, address string, families int, flags ...string) {
	if os.Getenv("CONTAINER_RUNTIME_ENDPOINT") == "" {
		t.Skip("CONTAINER_RUNTIME_ENDPOINT is not set")
	}
	dir, err := os.MkdirTemp("", "containerd") // the path of a socket must be short
	require.NoError(t, err)
	daemon := runProgram(t, exec.Command("../../.ci/containerd", dir))
	defer func() {
		require.NoError(t, daemon.signal(syscall.SIGTERM))
		require.NoError(t, os.RemoveAll(dir))
	}()
	s := &server{machine: newMachine(t), network: "--net=" + filepath.Join(dir, "net"), address: address}
	s.dataDir = filepath.Join(s.dir, "data")
	s.until("test -e " + filepath.Join(dir, "ready"))
	shell(t, "nsenter "+s.network+" sh -ec 'ip link add eth0 up type veth peer name peer; ip link set peer up; ip address add 10.77.0.1/24 dev eth0; ip route add default dev eth0'")
	if len(flags) > 0 {
		shell(t, "nsenter "+s.network+" sh -ec 'ip address add fd77::1/64 dev eth0 nodad; ip -6 route add default dev eth0'")
	}
	require.NoError(t, os.Remove(filepath.Join(dir, "cni", "pods.conflist")))
	require.NoError(t, os.WriteFile(filepath.Join(s.dir, "app.yaml"), []byte(webAndClient), 0o600))

	s.boot(s.executable, append(flags, "--runtime", filepath.Join(dir, "containerd.sock"), "--cni", filepath.Join(dir, "cni"), "--network-policy", "--shared")...)
	defer func() { require.NoError(t, s.signal(syscall.SIGTERM)) }() // which stops the pods
	kubectl := "nsenter " + s.network + " kubectl "
	get := kubectl + "exec client -- timeout 2 wget -qO- http://web.default.svc.cluster.local"
	s.until(kubectl + "apply -f " + filepath.Join(s.dir, "app.yaml"))
	s.until(get + " | grep hello")
	for _, list := range []string{"pod web -o 'jsonpath={.status.podIPs[*].ip}'", "pod web -o 'jsonpath={.status.hostIPs[*].ip}'", "service web -o 'jsonpath={.spec.clusterIPs[*]}'"} {
		s.until(kubectl + "get " + list + " | wc -w | grep -x " + strconv.Itoa(families))
	}
	// reach counts the cluster IPs of the Service that respond to the client.
	reach := "for ip in $(" + kubectl + "get service web -o 'jsonpath={.spec.clusterIPs[*]}'); do " +
		kubectl + `exec client -- sh -c "printf 'GET / HTTP/1.0\r\n\r\n' | timeout 2 nc $ip 80"; done | grep -c hello`
	s.until(reach + " | grep -x " + strconv.Itoa(families))
	s.until(kubectl + `exec client -- sh -c 'printf "GET / HTTP/1.0\r\n\r\n" | timeout 2 nc kubernetes.default.svc.cluster.local 443' | grep -a 'Bad Request'`)
	s.until(kubectl + "exec client -- nslookup web.default.svc.cluster.local $(" + kubectl + "get -n kube-system service kube-dns -o 'jsonpath={.spec.clusterIP}') | grep -c ^Name | grep -x " + strconv.Itoa(families))
	s.until("nsenter " + s.network + " busybox wget -qO- http://127.0.0.1:10256/healthz")
	s.until(`echo '{"apiVersion":"networking.k8s.io/v1","kind":"NetworkPolicy","metadata":{"name":"deny"}}' | ` + kubectl + "create -f - 2>&1 | grep -c . | grep -x 1") // no warning
	s.until(kubectl + "exec client -- true && " + reach + " | grep -x 0")
	s.until(kubectl + "delete networkpolicy deny")
	s.until(get + " | grep hello")
	s.until(kubectl + "delete pods --all")
}
