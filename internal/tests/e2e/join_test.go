package e2e_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/netip"
	goruntime "runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/keelson-dev/keelson"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/nodeipam"
	"github.com/keelson-dev/keelson/internal/tests/testport"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/proxy/proxytest"
	"github.com/keelson-dev/keelson/runtime"
)

func beNode(ctx context.Context, servers []string, hash, token, dir string, containers runtime.Runtime) error {
	node, err := keelson.Join(ctx, keelson.JoinConfig{
		Servers: servers, CAHash: hash, Token: token, DataDir: dir,
		Node: keelson.NodeConfig{Name: "rack-2", Runtime: containers},
	})
	if err != nil {
		return err
	}
	return errors.Join(node.Run(ctx), node.Close())
}

func TestBeNode(t *testing.T) {
	cluster := start(t, keelson.Config{Listen: "127.0.0.1:0"})
	cfg := joinable(t, cluster, "")
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- beNode(ctx, cfg.Servers, cfg.CAHash, cfg.Token, cfg.DataDir, talkative()) }()
	runsPod(t, cluster, "rack-2", "web")
	cancel()
	require.NoError(t, <-ended)
}

// joinable returns the configuration of a node that may join, with a fake runtime.
func joinable(t *testing.T, cluster *keelson.Cluster, name string) keelson.JoinConfig {
	t.Helper()
	servers, err := cluster.Servers(t.Context())
	require.NoError(t, err)
	hash, err := cluster.CAHash(t.Context())
	require.NoError(t, err)
	token, err := cluster.JoinToken(t.Context(), time.Hour)
	require.NoError(t, err)
	return keelson.JoinConfig{Servers: servers, CAHash: hash, Token: token, DataDir: t.TempDir(), Node: keelson.NodeConfig{Name: name, Runtime: talkative()}}
}

// joined runs a node that joins, until the returned function is called.
func joined(t *testing.T, cfg keelson.JoinConfig) (stop func()) {
	t.Helper()
	node, err := keelson.Join(t.Context(), cfg)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- node.Run(ctx) }()
	return func() {
		cancel()
		require.NoError(t, <-ended)
		require.NoError(t, node.Close())
	}
}

// runsPod runs a pod on a node, and inspects it through the API.
func runsPod(t *testing.T, via *keelson.Cluster, node, name string) {
	t.Helper()
	pod := kind.Pod.New()
	pod.Namespace, pod.Name = "default", name
	pod.Spec.NodeSelector = map[string]string{"kubernetes.io/hostname": node}
	pod.Spec.Tolerations = []corev1.Toleration{{Key: "dedicated", Operator: corev1.TolerationOpExists}}
	pod.Spec.Containers = []corev1.Container{{Name: "c", Image: "any"}}
	_, err := client.For(via.Client(), kind.Pod).Create(t.Context(), pod)
	require.NoError(t, err)
	waitReady(t, via.Client(), name)

	admin, err := via.Kubeconfig(t.Context())
	require.NoError(t, err)
	c, err := https.New(https.Config{Server: admin.Server, CAData: admin.CAData, CertData: admin.CertData, KeyData: admin.KeyData})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	logs, err := c.Logs(t.Context(), "default", name, corev1.PodLogOptions{})
	require.NoError(t, err)
	text, err := io.ReadAll(logs)
	require.NoError(t, err)
	require.NoError(t, logs.Close())
	require.Equal(t, "hello\n", string(text))
	var out bytes.Buffer
	require.NoError(t, c.Exec(t.Context(), "default", name, corev1.PodExecOptions{Command: []string{"echo", "here"}}, client.Streams{Stdout: &out}))
	require.Equal(t, "here\n", out.String())
}

// TestJoin checks that a node joins three control planes over TLS, keeps running when the one that it uses stops, and restarts without a
// token.
func TestJoin(t *testing.T) {
	clusters, stops := startMembers(t, func(string) keelson.Config { return keelson.Config{Listen: "127.0.0.1:0"} })
	defer func() {
		for _, stop := range stops {
			stop()
		}
	}()
	cfg := joinable(t, clusters["a"], "rack-3") // this name makes it begin with the first of three servers
	for _, other := range []string{"b", "c"} {
		require.NoError(t, clusters[other].Ready(t.Context()))
		cfg.Servers = append(cfg.Servers, clusters[other].URL())
	}
	address := "127.0.0.2"
	if goruntime.GOOS == "darwin" { // macOS has no other loopback address
		address = "127.0.0.1"
	}
	cfg.Node.Kubelet = kubelet.Config{
		Labels: map[string]string{"disk": "fast"}, Taints: []corev1.Taint{{Key: "dedicated", Effect: corev1.TaintEffectNoSchedule}},
		Address: address,
	}
	stop := joined(t, cfg)
	runsPod(t, clusters["b"], "rack-3", "first")
	told, err := client.For(clusters["b"].Client(), kind.Node).Get(t.Context(), "", "rack-3")
	require.NoError(t, err)
	require.Equal(t, "fast", told.Labels["disk"])
	require.Contains(t, told.Spec.Taints, cfg.Node.Kubelet.Taints[0])
	require.Contains(t, told.Status.Addresses, corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: address})

	stops["a"]()
	delete(stops, "a")
	runsPod(t, clusters["b"], "rack-3", "second")

	stop()
	cfg.Token = ""
	stop = joined(t, cfg)
	runsPod(t, clusters["c"], "rack-3", "third")
	stop()

	for name, stop := range stops {
		stop()
		delete(stops, name)
	}
	node, err := keelson.Join(t.Context(), cfg)
	require.NoError(t, err, "a machine that starts before the control planes waits for them")
	require.NoError(t, node.Close())
}

func TestJoinErrorsSayWhatToDo(t *testing.T) {
	cluster := start(t, keelson.Config{Listen: "127.0.0.1:0"})
	good := joinable(t, cluster, "rack-1")
	closed := testport.Reserve(t).String()
	defer joined(t, good)()
	nodes := controller.NewInformer(cluster.Client(), kind.Node, controller.InformerConfig{})
	go func() { _ = nodes.Run(t.Context()) }()
	_, err := nodes.WaitFor(t.Context(), "", "rack-1", func(n *corev1.Node, ok bool) bool { return ok && controller.NodeReady(n) })
	require.NoError(t, err)
	for _, tt := range []struct {
		change func(*keelson.JoinConfig)
		want   []string
	}{
		{func(c *keelson.JoinConfig) { c.Node.Name = "" }, []string{"Node: Name: required"}},
		{func(c *keelson.JoinConfig) { c.Servers = nil }, []string{"Servers: empty"}},
		{func(c *keelson.JoinConfig) { c.Servers = []string{"10.0.0.1"} }, []string{`Servers[0]: "10.0.0.1", want a URL such as`}},
		{func(c *keelson.JoinConfig) { c.Servers = []string{"https://" + closed} }, []string{"none of https://127.0.0.1:", "answers", "refused"}},
		{func(c *keelson.JoinConfig) { c.CAHash = "sha256:12" }, []string{"CAHash", "Cluster.CAHash"}},
		{func(c *keelson.JoinConfig) { c.CAHash = "sha256:" + string(bytes.Repeat([]byte("0"), 64)) }, []string{"does not match this cluster's CA", good.CAHash}},
		{func(c *keelson.JoinConfig) { c.Token = "" }, []string{"Token is empty", "Cluster.JoinToken"}},
		{func(c *keelson.JoinConfig) { c.Token = "ABC" }, []string{"Token: it has 3 characters"}},
		{func(c *keelson.JoinConfig) { c.Token = "aaaaaa.aaaaaaaaaaaaaaaa" }, []string{"the token aaaaaa", "has expired", "Cluster.JoinToken"}},
		{func(c *keelson.JoinConfig) { c.Node.Name = "rack-1" }, []string{"has a node rack-1, which is ready: choose another name"}},
		{func(c *keelson.JoinConfig) {
			c.Node.Kubelet.Labels = map[string]string{"node-role.kubernetes.io/worker": ""}
		}, []string{"not allowed to set the following labels: node-role.kubernetes.io/worker"}},
		{func(c *keelson.JoinConfig) { c.Node.Kubelet.Address = "192.0.2.1" }, []string{"Address and Port: want an address of this machine"}},
	} {
		cfg := good
		cfg.DataDir, cfg.Node.Name = t.TempDir(), "rack-2"
		tt.change(&cfg)
		_, err := keelson.Join(t.Context(), cfg)
		for _, want := range tt.want {
			require.ErrorContains(t, err, want)
		}
		require.NotContains(t, err.Error(), good.Token)
	}
	other := start(t, keelson.Config{Listen: "127.0.0.1:0"})
	hash, err := other.CAHash(t.Context())
	require.NoError(t, err)
	cfg := good
	cfg.CAHash = hash
	_, err = keelson.Join(t.Context(), cfg)
	require.ErrorContains(t, err, "a certificate of another cluster")
	cfg.Servers, cfg.DataDir = []string{other.URL()}, t.TempDir()
	_, err = keelson.Join(t.Context(), cfg)
	require.ErrorContains(t, err, "accepts no joins yet")

	_, err = cluster.JoinToken(t.Context(), 0)
	require.ErrorContains(t, err, "time.Hour")
	_, err = start(t, keelson.Config{}).JoinToken(t.Context(), time.Hour)
	require.ErrorContains(t, err, "Config.Listen")
}

// told is a dataplane that reports when it receives the Service web.
type told struct {
	proxytest.Fake
	once sync.Once
	web  chan struct{}
}

func (d *told) Apply(ctx context.Context, table proxy.Table) error {
	if slices.ContainsFunc(table.Rules, func(r proxy.Rule) bool { return r.Name.Name == "web" }) {
		d.once.Do(func() { close(d.web) })
	}
	return d.Fake.Apply(ctx, table)
}

// network records which nodes a node's network sees.
type network chan []*corev1.Node

func (n network) Run(ctx context.Context, c client.Client, node string) error {
	nodes := controller.NewInformer(c, kind.Node, controller.InformerConfig{})
	go func() {
		_, _ = nodes.WaitFor(ctx, "", node, func(n *corev1.Node, ok bool) bool { return ok && n.Spec.PodCIDR != "" })
		select {
		case n <- nodes.List():
		case <-ctx.Done():
		}
	}()
	return nodes.Run(ctx)
}

// TestJoinedMachineHasItsOwnNetwork checks that a joined node serves Services on its machine, and uses the CIDR that the cluster assigned
// to it.
func TestJoinedMachineHasItsOwnNetwork(t *testing.T) {
	cluster := start(t, keelson.Config{Listen: "127.0.0.1:0", NodeIPAM: nodeipam.Config{Ranges: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}}})
	cfg := joinable(t, cluster, "rack-1")
	dataplane, net := &told{web: make(chan struct{})}, make(network)
	cfg.Dataplane, cfg.Node.Network = dataplane, net
	stop := joined(t, cfg)
	defer stop()
	nodes := <-net
	require.Len(t, nodes, 1)
	require.Equal(t, "10.244.0.0/24", nodes[0].Spec.PodCIDR)

	svc := kind.Service.New()
	svc.Namespace, svc.Name = "default", "web"
	svc.Spec.Ports = []corev1.ServicePort{{Port: 80}}
	_, err := client.For(cluster.Client(), kind.Service).Create(t.Context(), svc)
	require.NoError(t, err)
	<-dataplane.web
}

// TestKubeadmFindsTheCluster reads the same objects as kubeadm join, in the same order: without credentials, then with the token.
func TestKubeadmFindsTheCluster(t *testing.T) {
	cluster := start(t, keelson.Config{Listen: "127.0.0.1:0"})
	cfg := joinable(t, cluster, "rack-1")
	id, _, _ := strings.Cut(cfg.Token, ".")
	maps := controller.NewInformer(cluster.Client(), kind.ConfigMap, controller.InformerConfig{})
	go func() { _ = maps.Run(t.Context()) }()
	_, err := maps.WaitFor(t.Context(), "kube-public", "cluster-info", func(m *corev1.ConfigMap, ok bool) bool { return ok && m.Data["jws-kubeconfig-"+id] != "" })
	require.NoError(t, err)

	anybody, err := https.New(https.Config{Server: cfg.Servers[0], Insecure: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, anybody.Close()) }()
	info, err := client.For(anybody, kind.ConfigMap).Get(t.Context(), "kube-public", "cluster-info")
	require.NoError(t, err)
	found, err := https.ParseKubeconfig([]byte(info.Data["kubeconfig"]))
	require.NoError(t, err)
	require.Equal(t, cfg.Servers[0], found.Server)
	_, err = client.For(anybody, kind.ConfigMap).List(t.Context(), client.InNamespace("kube-public"))
	require.True(t, apierrors.IsUnauthorized(err), err)
	_, err = client.For(anybody, kind.ConfigMap).Update(t.Context(), info)
	require.True(t, apierrors.IsUnauthorized(err), err)

	found.Token = cfg.Token
	joiner, err := https.New(found)
	require.NoError(t, err)
	defer func() { require.NoError(t, joiner.Close()) }()
	for _, name := range []string{"kubeadm-config", "kubelet-config"} {
		_, err = client.For(joiner, kind.ConfigMap).Get(t.Context(), "kube-system", name)
		require.NoError(t, err)
	}
	_, err = client.For(joiner, kind.Secret).Get(t.Context(), "kube-system", "bootstrap-token-"+id)
	require.True(t, apierrors.IsForbidden(err), err)
}
