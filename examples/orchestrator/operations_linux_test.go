package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/tests/testenv"
	"github.com/keelson-dev/keelson/proxy/proxytest"
	"github.com/keelson-dev/keelson/runtime/runtimetest"
)

// releasedVariable names an orchestrator that was built from an earlier release, for TestOperations to start with.
const releasedVariable = "KEELSON_RELEASED_ORCHESTRATOR"

// server is a machine with a network namespace of its own, on a bridge in the test's.
type server struct {
	*machine
	network, address, dataDir string
	*program
}

func shell(t *testing.T, line string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "sh", "-ec", line).CombinedOutput()
	require.NoError(t, err, "%s: %s", line, out)
}

func newServer(t *testing.T, number int) *server {
	holder := exec.Command("sleep", "100000")
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	runProgram(t, holder)
	s := &server{machine: newMachine(t), network: fmt.Sprintf("--net=/proc/%d/ns/net", holder.Process.Pid), address: fmt.Sprint("10.77.0.", number)}
	s.dataDir = filepath.Join(s.dir, "data")
	shell(t, fmt.Sprintf(`ip link add veth%d up master br0 type veth peer name eth0 netns %d
		nsenter %s sh -ec 'ip link set lo up; ip link set eth0 up; ip address add %s/24 dev eth0'`, number, holder.Process.Pid, s.network, s.address))
	return s
}

func (s *server) boot(executable string, args ...string) {
	if slices.Contains(args, "--runtime") {
		args = append(args, "--standard-layout=false") // this machine's /var/lib/kubelet is not the test's
	}
	cmd := exec.Command("nsenter", slices.Concat([]string{s.network, executable, "--listen", s.address + ":6443", "--data-dir", s.dataDir, "--kubeconfig", s.kubeconfig}, args)...)
	cmd.Env = append(os.Environ(), asProgram+"=1", "TMPDIR="+s.temp)
	s.program = runProgram(s.machine.t, cmd)
	s.out.wait(s.machine.t, " get nodes\n")
}

// joinTo boots the server as a control plane of another's cluster.
func (s *server) joinTo(other *server, name string, args ...string) {
	flags, err := os.ReadFile(filepath.Join(other.dataDir, "join-flags"))
	require.NoError(s.machine.t, err)
	s.boot(s.executable, slices.Concat(strings.Fields(string(flags)), []string{"--name", name}, args)...)
}

// shell runs a command line in which orchestrator is this program. Both it and kubectl use the server's kubeconfig.
func (s *server) shell(line string) (string, int) {
	return s.kubectl().shell("", fmt.Sprintf(`orchestrator() { %s=1 %s "$@"; }; %s`, asProgram, s.executable, line))
}

// do runs a command line that must succeed.
func (s *server) do(line string) string {
	s.machine.t.Helper()
	out, code := s.shell(line)
	require.Zero(s.machine.t, code, "%s: %s", line, out)
	return out
}

// until repeats a shell command with the server's kubeconfig until it succeeds.
func (s *server) until(line string) {
	s.machine.t.Helper()
	require.EventuallyWithT(s.machine.t, func(c *assert.CollectT) {
		out, code := s.shell(line)
		require.Zero(c, code, "%s: %s", line, out)
	}, 2*patience, time.Second)
}

// writer creates ConfigMaps at whichever server responds, with a ServiceAccount token, and remembers those that were acknowledged.
type writer struct {
	ca    []byte
	token string

	mu           sync.Mutex
	acknowledged map[string]int64 // revisions by name
}

func (w *writer) at(t *testing.T, s *server) client.Typed[*corev1.ConfigMap] {
	c, err := https.New(https.Config{Server: "https://" + s.address + ":6443", CAData: w.ca, Token: w.token})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return client.For(c, kind.ConfigMap)
}

func (w *writer) run(t *testing.T, servers ...*server) {
	var clients []client.Typed[*corev1.ConfigMap]
	for _, s := range servers {
		clients = append(clients, w.at(t, s))
	}
	done := make(chan struct{})
	t.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		pace := time.NewTicker(20 * time.Millisecond)
		defer pace.Stop()
		for i := 0; t.Context().Err() == nil; i++ {
			<-pace.C
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			object := kind.ConfigMap.New()
			object.Namespace, object.Name = "default", fmt.Sprint("write-", i)
			if stored, err := clients[i%len(clients)].Create(ctx, object); err == nil {
				revision, _ := client.ParseRevision(stored.ResourceVersion)
				w.mu.Lock()
				w.acknowledged[stored.Name] = revision
				w.mu.Unlock()
			}
			cancel()
		}
	}()
}

func (w *writer) upTo(revision int64) (names []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for name, at := range w.acknowledged {
		if at <= revision {
			names = append(names, name)
		}
	}
	return names
}

// check waits for more writes, and requires a server to have all that were acknowledged.
func (w *writer) check(t *testing.T, s *server, step string) {
	const all = 1 << 62
	before := len(w.upTo(all))
	require.Eventually(t, func() bool { return len(w.upTo(all)) >= before+5 }, patience, 50*time.Millisecond, "no writes succeed after: %s", step)
	w.require(t, s, w.upTo(all), step)
}

func (w *writer) require(t *testing.T, s *server, names []string, step string) {
	var stored []string
	configMaps := w.at(t, s)
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		page, err := configMaps.List(t.Context(), client.InNamespace("default"))
		require.NoError(c, err)
		for _, object := range page.Items {
			stored = append(stored, object.Name)
		}
	}, patience, time.Second)
	require.Subset(t, stored, names, "writes were lost in: %s", step)
	t.Logf("%s: all %d acknowledged writes are there", step, len(names))
}

// runNode runs a node in this process until stop is called.
func runNode(t *testing.T, cfg keelson.JoinConfig) (stop func()) {
	node, err := keelson.Join(t.Context(), cfg)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- node.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		require.NoError(t, <-ended)
		require.NoError(t, node.Close())
	})
	t.Cleanup(stop)
	return stop
}

// TestOperations follows the manual's pages on upgrades, high availability, certificates and backup, under continuous writes.
func TestOperations(t *testing.T) {
	testenv.Long(t)
	proxytest.InNamespace(t, func(t *testing.T) {
		for _, program := range []string{"ip", "nsenter", "kubectl"} {
			if _, err := exec.LookPath(program); err != nil {
				t.Skip(err)
			}
		}
		shell(t, "ip link add br0 up address 02:00:00:00:00:01 type bridge; ip address add 10.77.0.254/24 dev br0")
		t.Setenv("KEELSON_BACKUP_PASSPHRASE", "correct horse battery staple")
		one, two, three, four, five := newServer(t, 1), newServer(t, 2), newServer(t, 3), newServer(t, 4), newServer(t, 5)
		backups := t.TempDir()

		one.boot(cmp.Or(os.Getenv(releasedVariable), one.executable), "--machines")
		forNodes := one.do("orchestrator token create node")
		line := regexp.MustCompile(`--join (\S+) --ca-hash (\S+) --token (\S+)\n`).FindStringSubmatch(forNodes)
		node := keelson.JoinConfig{Servers: []string{line[1]}, CAHash: line[2], Token: line[3], DataDir: t.TempDir()}
		node.Node = keelson.NodeConfig{Name: "rack-1", Runtime: runtimetest.New(runtimetest.Config{})}
		stopNode := runNode(t, node)
		runsPods := func(s *server, name string) {
			s.until("kubectl get pod " + name + " || kubectl run " + name + " --image=app")
			s.until("kubectl wait --for=condition=Ready pod/" + name + " && kubectl logs " + name)
		}
		one.until("kubectl create serviceaccount writer && kubectl create rolebinding writer --clusterrole=edit --serviceaccount=default:writer")
		ca, err := os.ReadFile(filepath.Join(one.dataDir, "pki", "ca.crt"))
		require.NoError(t, err)
		w := &writer{ca: ca, token: strings.TrimSpace(one.kubectl().do("create", "token", "writer")), acknowledged: map[string]int64{}}
		w.run(t, one, two, three, four)
		w.check(t, one, "start")

		require.NoError(t, one.signal(syscall.SIGTERM))
		one.boot(one.executable, "--machines")
		w.check(t, one, "upgrade")

		two.joinTo(one, "two")
		flags := strings.Fields(one.do("orchestrator token create member"))
		three.boot(three.executable, append(flags, "--name", "three", "--hosts", "lb.test")...)
		require.Equal(t, 3, strings.Count(one.kubectl().do("get", "members", "-o", "name"), "\n"))
		three.do("kubectl --tls-server-name lb.test get nodes")
		one.until("orchestrator status")
		w.check(t, three, "grow to three")

		one.until("orchestrator member move-leader three")
		one.do("orchestrator member wait two")
		require.NoError(t, two.signal(syscall.SIGTERM))
		two.boot(two.executable)
		w.check(t, two, "restart a member")

		for _, step := range []string{"trust", "issue", "retire"} {
			two.until("orchestrator certificate rotate-ca --yes " + step)
			w.check(t, one, "rotate the CA: "+step)
		}
		rotated, err := os.ReadFile(filepath.Join(two.dataDir, "pki", "ca.crt"))
		require.NoError(t, err)
		require.NotEqual(t, ca, rotated)
		two.until("! grep " + line[2] + " " + filepath.Join(two.dataDir, "join-flags"))
		runsPods(three, "after-rotation")
		two.do("orchestrator certificate rotate-key")
		w.check(t, two, "rotate the encryption keys")

		// A ServiceAccount operates the cluster as far as RBAC allows.
		backup := filepath.Join(t.TempDir(), "backup")
		save := "orchestrator backup save " + backup + " --token " + w.token
		two.until(save + " 2>&1 | grep cluster-admin")
		two.until("kubectl create clusterrolebinding writer --clusterrole=cluster-admin --serviceaccount=default:writer")
		two.until(save + " && orchestrator backup verify " + backup + " | grep 'Encrypted: *true'")
		require.Contains(t, two.do("orchestrator token create node --token "+w.token), "--ca-hash sha256:")

		require.Error(t, one.signal(syscall.SIGKILL))
		two.until("orchestrator member remove member-1 --yes")
		beforeBackup := w.upTo(1 << 62)
		four.joinTo(two, "four", "--backup-dir", backups, "--backup-every", "1h")
		w.check(t, four, "replace the first member")
		runsPods(four, "after-replacement")

		backup = filepath.Join(backups, strings.Fields(four.do("orchestrator backup save"))[1])
		four.do("orchestrator backup list | grep " + filepath.Base(backup))

		require.Error(t, two.signal(syscall.SIGKILL))
		require.Error(t, three.signal(syscall.SIGKILL))
		four.until("orchestrator status | grep 'member recover'")
		require.NoError(t, four.signal(syscall.SIGTERM))
		four.do("orchestrator member verify --data-dir " + four.dataDir + " && orchestrator member recover --yes --data-dir " + four.dataDir)
		four.boot(four.executable)
		w.require(t, four, beforeBackup, "recover from a survivor")

		old := *two.kubectl()
		require.Error(t, four.signal(syscall.SIGKILL))
		for _, s := range []*server{two, three, four} {
			require.NoError(t, os.RemoveAll(s.dataDir))
		}
		five.boot(five.executable, "--machines", "--restore", backup)
		revision, err := client.ParseRevision(regexp.MustCompile(`up to revision (\d+)`).FindStringSubmatch(five.out.String())[1])
		require.NoError(t, err)
		require.Subset(t, w.upTo(revision), beforeBackup)
		w.require(t, five, w.upTo(revision), "restore elsewhere")
		old.do("--server", "https://"+five.address+":6443", "get", "pod", "after-rotation")

		stopNode()
		node.Servers, node.Token = []string{"https://" + five.address + ":6443"}, ""
		runNode(t, node)
		runsPods(five, "after-restore")
		two.joinTo(five, "two")
		w.require(t, two, w.upTo(revision), "grow again")
	})
}
