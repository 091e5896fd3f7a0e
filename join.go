package keelson

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/proxy"
	"github.com/keelson-dev/keelson/runtime/process"
)

// JoinConfig says which cluster a machine joins, and as what. Servers, CAHash and Node.Name are required, and Token the first time.
type JoinConfig struct {
	// Servers are the URLs of control planes, such as https://10.0.0.1:6443: what Cluster.Servers answers, or one of them. Others are learned.
	Servers []string

	// CAHash is what Cluster.CAHash answers: sha256: and the hash of the authority's public key. By it the machine knows the cluster.
	CAHash string

	// Token is what Cluster.JoinToken answers, or another bootstrap token with the same groups. By it the cluster knows the machine.
	Token string

	// DataDir keeps the node's certificates, volumes and logs, as Config.DataDir does that of a cluster. Empty means /var/lib/keelson.
	DataDir string

	// Node is the node. Its Kubelet.Address is where the control plane reaches this machine; empty means the address from which this machine reaches
	// the first of Servers. Its Kubelet.Port is the agent's; 0 means a free one. Control planes verify it there by the node's
	// name. Labels such as node-role.kubernetes.io/worker are for administrators to set, and not for its Kubelet.Labels. Pods of the process runtime are
	// reached from their own machine, unless they have hostNetwork.
	Node NodeConfig

	// Dataplane makes Services reachable from this machine and its pods, such as that of proxy/nftables. It stays the caller's to close. Nil leaves them out.
	Dataplane proxy.Dataplane

	// Dial opens connections to control planes. Nil means TCP. With Dial and Listener in memory, a joined node runs in a
	// testing/synctest bubble. Dial requires Node.Kubelet.Address.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)

	// Listener accepts connections to the kubelet's server, instead of a socket at Node.Kubelet.Address and Port. The node
	// closes it.
	Listener net.Listener

	// Logger is where the node reports; nil means nowhere.
	Logger *zap.Logger
}

var (
	tokenForm  = regexp.MustCompile(`^[a-z0-9]{6}\.[a-z0-9]{16}$`)
	errNoToken = errors.New("without a Token, and this machine has no certificate of the cluster that is still good: Cluster.JoinToken makes a token")
)

func (c *JoinConfig) complete() error {
	if err := c.Node.validate(); err != nil {
		return fmt.Errorf("keelson: Join: Node: %w", err)
	}
	if len(c.Servers) == 0 {
		return errors.New("keelson: Join: Servers: empty, want the URL of the cluster's API, such as https://10.0.0.1:6443")
	}
	for i, text := range c.Servers {
		if u, err := url.Parse(text); err != nil || u.Scheme != "https" || u.Host == "" {
			return fmt.Errorf("keelson: Join: Servers[%d]: %q, want a URL such as https://10.0.0.1:6443", i, text)
		}
	}
	if sum, ok := strings.CutPrefix(c.CAHash, "sha256:"); !ok || hex.DecodedLen(len(sum)) != 32 || !isHex(sum) {
		return fmt.Errorf("keelson: Join: CAHash: %q, want sha256: and 64 hexadecimal digits, as Cluster.CAHash answers", c.CAHash)
	}
	if c.Token != "" && !tokenForm.MatchString(c.Token) { // an error tells no token
		return fmt.Errorf("keelson: Join: Token: it has %d characters, want 6, a dot and 16, lower-case letters and digits, as Cluster.JoinToken answers", len(c.Token))
	}
	if c.Dial != nil && c.Node.Kubelet.Address == "" {
		return errors.New("keelson: Join: Node.Kubelet.Address: empty, want the node's IP address, which cannot be detected when Dial is set")
	}
	if c.DataDir == "" {
		c.DataDir = "/var/lib/keelson"
	}
	if c.Logger == nil {
		c.Logger = zap.NewNop()
	}
	return nil
}

func isHex(s string) bool {
	_, err := hex.DecodeString(s)
	return err == nil
}

// Join makes this machine a node of a cluster that runs elsewhere. The node is like one of Cluster.NewNode: Run it, and Close it. Join waits until the
// cluster has given it its certificates, which are renewed while it runs. The next Join with the same DataDir takes them from there, and needs neither
// the token nor an answer of the cluster. They last a year: a machine that was off for longer needs a token again. When a control plane fails, the node
// goes on with another.
func Join(ctx context.Context, cfg JoinConfig) (*Node, error) {
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	n, err := join(ctx, &cfg)
	if err != nil {
		return nil, fmt.Errorf("keelson: Join %s: %w", cfg.Node.Name, err)
	}
	return n, nil
}

func join(ctx context.Context, cfg *JoinConfig) (_ *Node, err error) {
	n := &Node{name: cfg.Node.Name, runtime: cfg.Node.Runtime, network: cfg.Node.Network, listener: cfg.Listener, log: cfg.Logger.Named("node").With(zap.String("node", cfg.Node.Name))}
	defer func() {
		if err != nil {
			err = errors.Join(err, n.Close())
		}
	}()
	dir, err := filepath.Abs(filepath.Join(cfg.DataDir, "nodes", n.name))
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Join(dir, "pki"), 0o700); err != nil {
		return nil, fmt.Errorf("DataDir: %w", err)
	}
	if n.membership, err = newMembership(ctx, dir, cfg, n.log); err != nil {
		return nil, err
	}
	n.client = n.membership.client
	if cfg.Dataplane != nil {
		n.proxy, n.recorder, err = newProxy(n.client, cfg.Dataplane, proxy.Config{
			NodeName: n.name, Zone: cfg.Node.Kubelet.Labels[corev1.LabelTopologyZone], Logger: n.log.Named("proxy"),
		})
		if err != nil {
			return nil, err
		}
	}
	kcfg := cfg.Node.Kubelet
	kcfg.NodeName, kcfg.Root, kcfg.Logger = n.name, filepath.Join(dir, "kubelet"), cfg.Logger.Named("node") // it adds the node's name
	if kcfg.Address == "" {
		if kcfg.Address, err = addressTowards(ctx, cfg.Servers[0]); err != nil {
			return nil, fmt.Errorf("Node.Kubelet.Address: empty, and this machine's address can't be told: %w", err)
		}
	}
	if n.runtime == nil {
		address, err := netip.ParseAddr(kcfg.Address)
		if err != nil {
			return nil, fmt.Errorf("Node.Kubelet.Address: %q, want an IP address", kcfg.Address)
		}
		n.own, err = process.New(process.Config{Root: filepath.Join(dir, "runtime"), HostAddress: address, Images: cfg.Node.Images, Logger: n.log})
		if err != nil {
			return nil, err
		}
		n.runtime = n.own
		if !kcfg.APIServer.IsValid() { // its pods are processes of this machine, and a Service is no way without a dataplane
			kcfg.APIServer = addressOf(cfg.Servers[0])
		}
	}
	if err := n.serveJoined(ctx, &kcfg); err != nil {
		return nil, err
	}
	n.kubelet, err = kubelet.New(n.client, n.runtime, kcfg)
	return n, err
}

// serveJoined opens the agent's server.
func (n *Node) serveJoined(ctx context.Context, kcfg *kubelet.Config) error {
	if n.listener == nil {
		var lc net.ListenConfig
		var err error
		if n.listener, err = lc.Listen(ctx, "tcp", net.JoinHostPort(kcfg.Address, strconv.Itoa(int(kcfg.Port)))); err != nil {
			return fmt.Errorf("Node.Kubelet: Address and Port: want an address of this machine and a free port of it: %w", err)
		}
	}
	n.tls = n.membership.serverTLS()
	if at, err := netip.ParseAddrPort(n.listener.Addr().String()); err == nil {
		kcfg.Port = int32(at.Port())
	}
	kcfg.Authorize = scraping(n.name, n.tls.ClientCAs, n.membership.client.Server)
	return nil
}

// addressTowards is this machine's address on the way to a server. Nothing is sent.
func addressTowards(ctx context.Context, server string) (string, error) {
	u, err := url.Parse(server)
	if err != nil {
		return "", err
	}
	port := u.Port()
	if port == "" {
		port = "443"
	}
	conn, err := new(net.Dialer).DialContext(ctx, "udp", net.JoinHostPort(u.Hostname(), port))
	if err != nil {
		return "", err
	}
	return conn.LocalAddr().(*net.UDPAddr).IP.String(), conn.Close()
}

// addressOf is a server's address if the URL has one, and no name.
func addressOf(server string) netip.AddrPort {
	u, err := url.Parse(server)
	if err != nil {
		return netip.AddrPort{}
	}
	at, _ := netip.ParseAddrPort(u.Host)
	return at
}
