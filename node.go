package keelson

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"

	"github.com/keelson-dev/keelson/apiserver/authn"
	"github.com/keelson-dev/keelson/apiserver/client"
	"github.com/keelson-dev/keelson/apiserver/client/https"
	"github.com/keelson-dev/keelson/controller"
	"github.com/keelson-dev/keelson/controller/volumedriver"
	"github.com/keelson-dev/keelson/internal/conn/memnet"
	"github.com/keelson-dev/keelson/internal/files"
	"github.com/keelson-dev/keelson/internal/host/hostnet"
	"github.com/keelson-dev/keelson/internal/node/kubeletauth"
	"github.com/keelson-dev/keelson/internal/node/nodebootstrap"
	"github.com/keelson-dev/keelson/internal/rungroup"
	"github.com/keelson-dev/keelson/kubelet"
	"github.com/keelson-dev/keelson/kubelet/csi"
	"github.com/keelson-dev/keelson/proxy"
	kruntime "github.com/keelson-dev/keelson/runtime"
	"github.com/keelson-dev/keelson/runtime/process"
)

// Node is a node agent with its runtime and the server through which the API server reaches its containers. Make one
// with Cluster.NewNode, or with Join on another machine, Run it, and Close it.
type Node struct {
	name     string
	kubelet  *kubelet.Kubelet
	runtime  kruntime.Runtime
	own      *process.Runtime // the runtime, if the node made it and so has to close it
	listener net.Listener
	tls      *tls.Config        // nil: the listener is in memory, and nobody else reaches it
	guard    *kubeletauth.Guard // nil if tls is
	log      *zap.Logger
	ran      atomic.Bool

	temporary string // a directory that Close removes; empty when the cluster has one

	identity *nodebootstrap.Identity // of a node that has joined by Join; nil otherwise
	network  Network                 // nil: none
	policies PolicyEnforcer          // nil: none
	proxy    *proxy.Proxy
	recorder *controller.Recorder // of the proxy
	client   client.Client
}

// NewNode makes a node that lives on its own: it talks to the cluster over HTTPS with a certificate of its own if the
// cluster listens, so that it outlives a restart of the control plane, and in the process otherwise. It waits until
// the cluster is ready. The node's directory belongs to the cluster's DataDir; one process at a time may run a node
// of a name. Without a directory of the cluster's the node has a temporary one, which Close removes.
func (c *Cluster) NewNode(ctx context.Context, cfg NodeConfig) (*Node, error) {
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("keelson: NewNode: %w", err)
	}
	if cfg.Runtime == nil && !c.cfg.EmbeddedNetwork {
		return nil, fmt.Errorf("keelson: NewNode: node %s has no Runtime, and the process runtime needs Config.EmbeddedNetwork", cfg.Name)
	}
	if err := c.checkKubelets("NewNode"); err != nil {
		return nil, err
	}
	if cfg.NetworkPolicy != nil && !c.cfg.NetworkPolicy {
		return nil, fmt.Errorf("keelson: NewNode: node %s has a NetworkPolicy enforcer, which needs Config.NetworkPolicy", cfg.Name)
	}
	if err := c.Ready(ctx); err != nil {
		return nil, err
	}
	c.ensureStorageClass(ctx)
	if err := c.rejoin(ctx, cfg.Name); err != nil {
		return nil, fmt.Errorf("keelson: NewNode %s: %w", cfg.Name, err)
	}
	cl := coreOf(c).Server.Client(nodeUser(cfg.Name))
	if c.cfg.Listen != "" {
		var err error
		if cl, err = c.nodeClient(cfg.Name); err != nil {
			return nil, fmt.Errorf("keelson: NewNode %s: %w", cfg.Name, err)
		}
	}
	n, err := c.newNode(cl, cfg)
	if err != nil {
		return nil, fmt.Errorf("keelson: NewNode %s: %w", cfg.Name, err)
	}
	return n, nil
}

// ensureStorageClass creates the default StorageClass if a controller provisions its volumes.
func (c *Cluster) ensureStorageClass(ctx context.Context) {
	if coreOf(c).Controllers["localvolume"] {
		coreOf(c).Objects.EnsureStorageClass(ctx)
	}
}

func nodeUser(name string) authn.User {
	return authn.User{Name: "system:node:" + name, Groups: []string{authn.GroupNodes, authn.GroupAuthenticated}}
}

// newNode assembles a node: directory, addresses, runtime, agent, server.
func (c *Cluster) newNode(cl client.Client, cfg NodeConfig) (_ *Node, err error) {
	n := &Node{name: cfg.Name, runtime: cfg.Runtime, network: cfg.Network, policies: cfg.NetworkPolicy, client: cl, log: c.log.Named("node").With(zap.String("node", cfg.Name))}
	defer func() {
		if err != nil {
			err = errors.Join(err, n.Close())
		}
	}()
	base := c.dir
	if base == "" { // the cluster itself writes nothing
		if n.temporary, err = os.MkdirTemp("", "keelson-"); err != nil {
			return nil, err
		}
		base = n.temporary
	}
	dir := filepath.Join(base, "nodes", cfg.Name)
	if err := files.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if n.runtime == nil {
		var prefix netip.Prefix
		if c.network != nil { // on Linux
			if prefix, err = c.network.Pods(dir); err != nil {
				return nil, err
			}
		}
		n.own, err = process.New(process.Config{
			Root: filepath.Join(dir, "runtime"), Hidden: base, Addresses: prefix, Images: cfg.Images, Logger: n.log,
		})
		if errors.Is(err, errors.ErrUnsupported) {
			return nil, configError{err}
		}
		if err != nil {
			return nil, err
		}
		n.runtime = n.own
	}
	kcfg := cfg.kubeletConfig()
	kcfg.NodeName, kcfg.Logger = cfg.Name, c.log.Named("node") // it adds the node's name
	c.addDrivers(cfg.Name, &kcfg)
	if err := n.openKubelet(dir, kcfg, cfg.PreferStandardLayout, func(kcfg *kubelet.Config) error { return c.listenNode(n, kcfg) }); err != nil {
		return nil, err
	}
	return n, nil
}

// configError marks a failure of newNode that retrying cannot fix.
type configError struct{ error }

func (e configError) Unwrap() error { return e.error }

// nodeClient returns a node's HTTPS client, with a certificate that is renewed.
func (c *Cluster) nodeClient(name string) (client.Client, error) {
	cr := coreOf(c).Credentials
	cert, err := cr.Renewed(nodeUser(name).Name, authn.GroupNodes)
	if err != nil {
		return nil, err
	}
	return https.New(https.Config{Server: c.URL(), RootCAs: cr.Pool, Certificate: cert.Certificate, UserAgent: "keelson-node"})
}

// listenNode opens the agent's server: on loopback with TLS, or in memory when the cluster opens no socket.
func (c *Cluster) listenNode(n *Node, kcfg *kubelet.Config) error {
	kcfg.Address = nodeAddress(n.runtime, kcfg.Address)
	if c.cfg.Listen == "" {
		if kcfg.StandardLayout {
			kcfg.Port = 0 // nothing listens there
		}
		if kcfg.Authorize == nil {
			kcfg.Authorize = kubelet.AllowAll // only this process reaches the listener, even if Port is set
		}
		l := memnet.Listen(n.name)
		n.listener = l
		c.kubelets.add(n.name, l)
		return nil
	}
	var err error
	if n.tls, err = coreOf(c).Credentials.KubeletServerTLS(n.name, kcfg.Address); err != nil {
		return err
	}
	if n.own != nil { // its pods are processes of this machine, and a Service is no way without a Proxy
		kcfg.APIServer = coreOf(c).Advertised(c.cfg.EmbeddedNetwork)
	}
	if kcfg.StandardLayout {
		n.listener, err = listenStandard(kcfg)
	} else {
		if kcfg.Port != 0 {
			n.log.Warn("Kubelet.Port is ignored without Kubelet.StandardLayout, except by Join")
		}
		n.listener, err = net.Listen("tcp", net.JoinHostPort(kcfg.Address, "0"))
	}
	if err != nil {
		return err
	}
	kcfg.Port = int32(n.listener.Addr().(*net.TCPAddr).Port)
	kcfg.Authorize = kubelet.AllowAll // the guard decides
	reviews := n.client
	if _, remote := reviews.(*https.Client); !remote {
		if reviews, err = kubeletauth.InProcess(coreOf(c).Server.HandlerFor(nodeUser(n.name))); err != nil {
			return err
		}
	}
	n.guard, err = kubeletauth.New(n.name, reviews, kubeletauth.Direct{URL: c.URL}, coreOf(c).Credentials.Pool, n.log)
	return err
}

// nodeAddress is where a node is found, and pods that use its network. Processes of this machine share its loopback, as fakes do. For containers
// that is another place each: they reach the node at the address that was configured or that of its way out.
func nodeAddress(rt kruntime.Runtime, configured string) string {
	const loopback = "127.0.0.1"
	if _, containers := rt.(kruntime.MachineOwner); !containers {
		return loopback
	}
	if configured != "" {
		return configured
	}
	if ip := hostnet.IP(); ip.IsValid() {
		return ip.String()
	}
	return loopback // a machine without a way out
}

// Name is the node's name.
func (n *Node) Name() string { return n.name }

// Runtime is what runs the node's pods.
func (n *Node) Runtime() kruntime.Runtime { return n.runtime }

// Run runs the agent and its server until ctx ends. The node's pods stay. It returns nil then, or the error of the
// part that failed first. A second call gets ErrAlreadyRun and disturbs nothing.
func (n *Node) Run(ctx context.Context) error {
	if n.ran.Swap(true) {
		return ErrAlreadyRun
	}
	g := rungroup.New(ctx)
	server := &http.Server{Handler: n.kubelet.Handler(), ReadHeaderTimeout: 10 * time.Second, ErrorLog: zap.NewStdLog(n.log.Named("http"))}
	listener := n.listener
	if n.tls != nil {
		listener, server.Handler = tls.NewListener(listener, n.tls), n.guard.Wrap(server.Handler)
	}
	g.Go("agent", n.kubelet.Run)
	g.Go("agent server", func(ctx context.Context) error {
		return rungroup.Serve(ctx, server, listener, time.Second)
	})
	if n.network != nil {
		g.Go("pod network", func(ctx context.Context) error { return n.network.Run(ctx, n.client, n.name) })
	}
	if n.policies != nil {
		g.Go("NetworkPolicies", func(ctx context.Context) error { return n.policies.Run(ctx, n.client, n.name) })
	}
	if n.proxy != nil {
		g.Go("proxy", n.proxy.Run)
		g.Go("proxy events", n.recorder.Run)
	}
	if n.identity != nil {
		g.Go("node identity", n.identity.Run)
		g.Go("tunnel", func(ctx context.Context) error { return n.identity.ServeTunnel(ctx, server.Handler, nil) })
	}
	return g.Wait()
}

// StopPods stops all pods of the node, each within its grace period, and removes them from the runtime. Call it after Run
// has returned. It makes no API request: the Pod objects stay, and the next kubelet restarts their containers as their
// restart policy allows, so a pod with restartPolicy Never fails. A pod that cannot be stopped gracefully is killed,
// which is an error only if that fails too; the others do not wait for it.
func (n *Node) StopPods(ctx context.Context) error {
	disorder := n.kubelet.StopPods(ctx)
	sandboxes, err := n.kubelet.Sandboxes(ctx)
	if err != nil {
		return errors.Join(disorder, err)
	}
	errs := make([]error, len(sandboxes))
	var wg sync.WaitGroup
	for i, s := range sandboxes {
		wg.Go(func() { errs[i] = n.runtime.RemovePodSandbox(ctx, s.Id) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return errors.Join(disorder, err)
	}
	if disorder != nil {
		n.log.Warn("pods were ended by force", zap.Error(disorder))
	}
	return nil
}

// Close releases what the node holds. Its pods stay, except those that the process runtime had to supervise in this
// process.
func (n *Node) Close() error {
	var errs []error
	if n.listener != nil {
		if err := n.listener.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	if n.own != nil {
		errs = append(errs, n.own.Close(context.Background()))
	}
	if n.identity != nil {
		errs = append(errs, n.identity.Close())
	}
	if n.temporary != "" {
		errs = append(errs, files.RemoveAll(n.temporary))
	}
	return errors.Join(errs...)
}

// kubeletListeners are the in-memory listeners of kubelets, for a cluster that opens no socket.
type kubeletListeners struct {
	mu        sync.Mutex
	listeners map[string]*memnet.Listener
}

func (a *kubeletListeners) add(node string, l *memnet.Listener) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.listeners[node] = l
}

func (a *kubeletListeners) dial(ctx context.Context, node *corev1.Node) (net.Conn, error) {
	a.mu.Lock()
	l, ok := a.listeners[node.Name]
	a.mu.Unlock()
	if !ok {
		return nil, fmt.Errorf("node %s has no agent in this process", node.Name)
	}
	return l.Dial(ctx)
}

const (
	// standardPort is the kubelet's port in the standard layout.
	standardPort = 10250

	// layoutFile exists in the directory of a node that has the standard layout. It holds Kubelet.Root, which may be empty.
	layoutFile = "standard-layout"
)

// openKubelet creates the kubelet of the node whose directory is dir, with the right layout. listen opens the kubelet's server.
func (n *Node) openKubelet(dir string, kcfg kubelet.Config, preferStandard bool, listen func(*kubelet.Config) error) error {
	given := n.listener
	open := func(kcfg kubelet.Config) (err error) {
		if !kcfg.StandardLayout {
			kcfg.Root = filepath.Join(dir, "kubelet")
		} else if kcfg.Port == 0 {
			kcfg.Port = standardPort
		}
		if err := listen(&kcfg); err != nil {
			return err
		}
		if n.kubelet, err = kubelet.New(n.client, n.runtime, kcfg); err != nil {
			return configError{err}
		}
		return nil
	}
	standard, root, err := storedLayout(dir)
	switch {
	case err == nil:
		if standard != kcfg.StandardLayout && !preferStandard {
			n.log.Warn("Kubelet.StandardLayout is ignored: a node keeps the layout that it was created with", zap.Bool("standard", standard))
		}
		if kcfg.Root != "" && kcfg.Root != root {
			n.log.Warn("Kubelet.Root is ignored: a node keeps the directory that it was created with", zap.String("root", cmp.Or(root, "/var/lib/kubelet")))
		}
		kcfg.StandardLayout, kcfg.Root = standard, root
		return open(kcfg)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case !kcfg.StandardLayout && !preferStandard:
		if kcfg.Root != "" {
			n.log.Warn("Kubelet.Root is ignored without Kubelet.StandardLayout")
		}
		return open(kcfg)
	}
	kcfg.StandardLayout = true
	denied := open(kcfg)
	if denied == nil { // only now, so that a node that was denied the standard layout can still start without it
		return files.ReplacePath(filepath.Join(dir, layoutFile), []byte(kcfg.Root), 0o600)
	} else if !preferStandard {
		return denied
	}
	if n.listener != given {
		_ = n.listener.Close() // nothing has connected
		n.listener = given
	}
	kcfg.StandardLayout = false
	if err := open(kcfg); err != nil {
		return err
	}
	n.log.Warn("the standard layout is not available, so this node gets its own directory and port", zap.Error(denied))
	return nil
}

// storedLayout returns the layout that a node was created with, and its Kubelet.Root, or fs.ErrNotExist for a new node. The layout
// never changes: running containers refer to its paths, and the node's persistent volumes are there.
func storedLayout(dir string) (standard bool, root string, err error) {
	text, err := os.ReadFile(filepath.Join(dir, layoutFile))
	if !errors.Is(err, fs.ErrNotExist) {
		return true, string(text), err
	}
	root = filepath.Join(dir, "kubelet")
	_, err = os.Lstat(root)
	return false, root, err
}

// listenStandard opens the kubelet's port on all addresses, because collectors with hostNetwork connect to localhost. A node whose
// own address is a loopback address stays there.
func listenStandard(kcfg *kubelet.Config) (net.Listener, error) {
	host := ""
	if net.ParseIP(kcfg.Address).IsLoopback() {
		host = kcfg.Address
	}
	l, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(int(kcfg.Port))))
	if err != nil {
		return nil, fmt.Errorf("%w; only one kubelet on a machine can have the standard layout: turn it off for this node, or stop the other one", err)
	}
	return l, nil
}

// CSIDriver is a CSI driver that the application provides as Go values: its controller service and, for nodes in this
// process, its node service. A joined node takes the node service from JoinConfig.Node.Kubelet.CSIDrivers, by the
// driver's name; leave Node nil then. For a driver that runs as a separate process without sidecars, set Conn instead of
// Controller; it registers with kubelets through its socket.
type CSIDriver struct {
	volumedriver.Config

	// Node returns the driver's node service for the in-process node of the given name. If it is nil, nodes use their
	// Kubelet.CSIDrivers and the drivers that register through a socket.
	Node func(name string) csi.Driver
}

func (c *Config) checkDrivers() error {
	names := map[string]bool{}
	for i := range c.CSIDrivers {
		d := &c.CSIDrivers[i]
		if err := d.Validate(); err != nil {
			return fmt.Errorf("keelson: CSIDrivers[%d]: %w", i, err)
		}
		if names[d.Name] {
			return fmt.Errorf("keelson: CSIDrivers[%d]: name %q is given twice", i, d.Name)
		}
		names[d.Name] = true
	}
	return nil
}

// addDrivers gives a node its side of the cluster's drivers. Those that it was given itself stay.
func (c *Cluster) addDrivers(node string, k *kubelet.Config) {
	own := map[string]csi.Driver{}
	for i := range c.cfg.CSIDrivers {
		if d := &c.cfg.CSIDrivers[i]; d.Node != nil {
			own[d.Name] = d.Node(node)
		}
	}
	maps.Copy(own, k.CSIDrivers)
	k.CSIDrivers = own
}
