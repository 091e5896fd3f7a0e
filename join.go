package keelson

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/keelson-dev/keelson/internal/node/kubeletauth"
	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
	"github.com/keelson-dev/keelson/internal/wording"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/runtime/process"
)

// JoinConfig describes a node and the cluster that it joins. Servers, CAHash and Node.Name are required, and Token for
// the first join.
type JoinConfig struct {
	// Servers are the URLs of one or more control planes, such as https://10.0.0.1:6443; see Cluster.Servers. The node
	// discovers the others, and uses them when these fail.
	Servers []string

	// CAHash is the hash of the cluster CA's public key, from Cluster.CAHash. The node verifies the cluster with it.
	// Once the node has joined, it follows rotations of the CA and this need not change.
	CAHash string

	// Token is a bootstrap token from Cluster.JoinToken, or another one with the same groups. The node authenticates
	// with it until it has a certificate.
	Token string

	// DataDir holds the node's certificates, volumes and logs. Empty means /var/lib/keelson.
	DataDir string

	// Node describes the node. To name it after the machine, use DefaultNodeName.
	//
	// Node.Kubelet.Address is the node's address in the cluster; empty means the address from which it reaches the
	// first of Servers. Node.Kubelet.Port is the kubelet's port; 0 means a free one, or 10250 with
	// Node.Kubelet.StandardLayout. Control planes verify the kubelet by the node's name.
	// Only an administrator can set labels such as node-role.kubernetes.io/worker, so leave them out of
	// Node.Kubelet.Labels. Pods of the process runtime are reachable only from their own machine, unless they use
	// hostNetwork.
	Node NodeConfig

	// Dataplane makes Services reachable from this machine and its pods; see proxy/nftables. The caller closes it. Nil
	// means no Service proxy.
	Dataplane proxy.Dataplane

	// ProxyHealthzAddress is where the Service proxy, if there is one, serves /healthz and /livez. Cloud load balancers expect
	// 0.0.0.0:10256. The zero value disables these endpoints.
	ProxyHealthzAddress netip.AddrPort

	// Dial opens connections to control planes. Nil means TCP, through HTTPS_PROXY if that is set. With Dial and Listener in
	// memory, a joined node runs in a testing/synctest bubble. Dial requires Node.Kubelet.Address.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)

	// Listener accepts connections to the kubelet's server, instead of a socket at Node.Kubelet.Address and Port. The node
	// closes it.
	Listener net.Listener

	// Logger receives the node's logs. Nil discards them.
	Logger *zap.Logger
}

const defaultNodeDir = "/var/lib/keelson"

func (c *JoinConfig) complete() error {
	if err := c.Node.validate(); err != nil {
		return fmt.Errorf("keelson: Join: Node: %w", err)
	}
	if err := c.bootstrap("", nil).Validate(); err != nil {
		return fmt.Errorf("keelson: Join: %w", err)
	}
	if c.Dial != nil && c.Node.Kubelet.Address == "" {
		return errors.New("keelson: Join: Node.Kubelet.Address: empty, want the node's IP address, which cannot be detected when Dial is set")
	}
	if c.DataDir == "" {
		c.DataDir = defaultNodeDir
	}
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	return nil
}

func (c *JoinConfig) bootstrap(dir string, log *zap.Logger) *nodebootstrap.Config {
	return &nodebootstrap.Config{
		Dir: dir, Servers: c.Servers, CAHash: c.CAHash, Token: c.Token, Dial: c.Dial, Logger: log,
		Joiner: nodebootstrap.Node(&corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: c.Node.Name, Labels: c.Node.Kubelet.Labels},
			Spec:       corev1.NodeSpec{Taints: c.Node.Kubelet.Taints},
		}),
	}
}

// DefaultNodeName returns a node name for this machine that survives a change of hostname: the name under which it has
// joined with dataDir (see JoinConfig.DataDir), or else its hostname in lower case. Under a new name a machine would be
// a new node, and its old pods would keep running beside their replacements.
func DefaultNodeName(dataDir string) (string, error) {
	host, err := os.Hostname()
	host = strings.ToLower(host)
	switch joined := joinedNodes(cmp.Or(dataDir, defaultNodeDir)); {
	case len(joined) == 1:
		return joined[0], nil
	case len(joined) > 1 && !slices.Contains(joined, host):
		return "", fmt.Errorf("keelson: DefaultNodeName: the data directory holds the nodes %s: name one explicitly", strings.Join(joined, ", "))
	}
	return host, err
}

// joinedNodes returns the names of the nodes that have joined with a data directory.
func joinedNodes(dataDir string) []string {
	entries, _ := os.ReadDir(filepath.Join(dataDir, "nodes")) // Join reports a directory that it cannot use
	var names []string
	for _, e := range entries {
		if nodebootstrap.Joined(filepath.Join(dataDir, "nodes", e.Name(), "pki")) {
			names = append(names, e.Name())
		}
	}
	return names
}

// Join makes this machine a node of a cluster that runs elsewhere. Run the returned node, and Close it afterwards.
//
// Join waits until the cluster has issued the node's certificates, which are renewed while the node
// runs. A later Join with the same DataDir loads them and needs neither the token nor a reachable cluster. The node
// replaces expired certificates if Token is valid, but revoked ones only in Join. When a control plane fails or loses quorum, the node
// switches to another. Logs, exec and port-forward reach it through a tunnel that it opens, so it can be behind NAT.
func Join(ctx context.Context, cfg JoinConfig) (*Node, error) {
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	n, err := join(ctx, &cfg)
	if err != nil {
		return nil, fmt.Errorf("keelson: Join %s: %w", cfg.Node.Name, wording.Of(ctx).Error(err))
	}
	return n, nil
}

func join(ctx context.Context, cfg *JoinConfig) (_ *Node, err error) {
	n := &Node{name: cfg.Node.Name, runtime: cfg.Node.Runtime, network: cfg.Node.Network, policies: cfg.Node.NetworkPolicy, listener: cfg.Listener, log: cfg.Logger.Named("node").With(zap.String("node", cfg.Node.Name))}
	defer func() {
		if err != nil {
			err = errors.Join(err, n.Close())
		}
	}()
	dir, err := filepath.Abs(filepath.Join(cfg.DataDir, "nodes", n.name))
	if err != nil {
		return nil, err
	}
	if others := joinedNodes(cfg.DataDir); len(others) > 0 && !slices.Contains(others, n.name) {
		n.log.Warn("DataDir holds other nodes; if this machine was renamed, their pods keep running: see DefaultNodeName", zap.Strings("others", others))
	}
	metrics, bootstrap := prometheus.NewRegistry(), cfg.bootstrap(filepath.Join(dir, "pki"), n.log)
	bootstrap.Metrics = metrics
	n.identity, err = nodebootstrap.Open(ctx, *bootstrap)
	if err != nil {
		return nil, err
	}
	n.client = n.identity.Client
	if cfg.Dataplane != nil {
		n.proxy, n.recorder, err = newProxy(n.client, cfg.Dataplane, proxy.Config{
			NodeName: n.name, Zone: cfg.Node.Kubelet.Labels[corev1.LabelTopologyZone], HealthzAddress: cfg.ProxyHealthzAddress,
			Metrics: metrics, Logger: n.log.Named("proxy"),
		})
		if err != nil {
			return nil, err
		}
	}
	kcfg := cfg.Node.kubeletConfig()
	kcfg.NodeName, kcfg.Logger = n.name, cfg.Logger.Named("node") // it adds the node's name
	if kcfg.Address == "" {
		if kcfg.Address, err = n.identity.AwaitSourceIP(ctx); err != nil {
			return nil, fmt.Errorf("Node.Kubelet.Address: empty, and this machine's address can't be told: %w", err)
		}
	}
	if n.runtime == nil {
		address, err := netip.ParseAddr(kcfg.Address)
		if err != nil {
			return nil, fmt.Errorf("Node.Kubelet.Address: %q, want an IP address", kcfg.Address)
		}
		n.own, err = process.New(process.Config{
			Root: filepath.Join(dir, "runtime"), Hidden: cfg.DataDir, HostAddress: address, Images: cfg.Node.Images, Logger: n.log,
		})
		if err != nil {
			return nil, err
		}
		n.runtime = n.own
		if !kcfg.APIServer.IsValid() { // its pods are processes on this machine, and cannot reach a Service without a dataplane
			kcfg.APIServer = addressOf(cfg.Servers[0])
		}
	}
	kcfg.Authorize = kubelet.AllowAll // the guard decides
	direct := kubeletauth.Direct{URL: n.identity.Client.Server, Dial: n.identity.Dial}
	if n.guard, err = kubeletauth.New(n.name, n.client, direct, n.identity.Roots, n.log); err != nil {
		return nil, err
	}
	gatherers := prometheus.Gatherers{metrics}
	if kcfg.ExtraMetrics != nil {
		gatherers = append(gatherers, kcfg.ExtraMetrics)
	}
	kcfg.ExtraMetrics = gatherers
	if err := n.openKubelet(dir, kcfg, cfg.Node.PreferStandardLayout, func(kcfg *kubelet.Config) error { return n.serveJoined(ctx, kcfg) }); err != nil {
		return nil, err
	}
	return n, nil
}

// serveJoined opens the agent's server.
func (n *Node) serveJoined(ctx context.Context, kcfg *kubelet.Config) error {
	if n.listener == nil {
		var lc net.ListenConfig
		var err error
		if kcfg.StandardLayout {
			if n.listener, err = listenStandard(kcfg); err != nil {
				return err
			}
		} else if n.listener, err = lc.Listen(ctx, "tcp", net.JoinHostPort(kcfg.Address, strconv.Itoa(int(kcfg.Port)))); err != nil {
			return fmt.Errorf("Node.Kubelet: Address and Port: want an address of this machine and a free port of it: %w", err)
		}
	}
	n.tls = n.identity.ServerTLS()
	if at, err := netip.ParseAddrPort(n.listener.Addr().String()); err == nil {
		kcfg.Port = int32(at.Port())
	}
	return nil
}

// addressOf returns a server's address if the URL has an IP address rather than a host name.
func addressOf(server string) netip.AddrPort {
	u, err := url.Parse(server)
	if err != nil {
		return netip.AddrPort{}
	}
	at, _ := netip.ParseAddrPort(u.Host)
	return at
}
